<?php
// pheanstalk (4 to 8) over several members: goes on at the next one when the connection to one is lost.
//
// What was held is not held any more then, and somebody gets the job again: workers have to bear that.
// A put is made again, and its key keeps it from being a second job.

use Pheanstalk\Contract\SocketFactoryInterface;
use Pheanstalk\Contract\SocketInterface;
use Pheanstalk\Exception\ConnectionException;
use Pheanstalk\Pheanstalk;

class Members implements SocketFactoryInterface
{
    // Between two members, when none takes connections.
    private const PAUSE_MICROSECONDS = 100_000;

    private ?MemberSocket $socket = null;
    private Pheanstalk $queue;

    // Addresses are HOST:PORT.
    public function __construct(private array $addresses, private string $use, private string $watch)
    {
    }

    // What $work gives for a client: called again with others until a member has answered, so it should
    // do nothing but talk to its client.
    public function run(Closure $work)
    {
        while (true) {
            try {
                if ($this->socket === null) {
                    $this->connect();
                }
                return $work($this->queue);
            } catch (ConnectionException) {
                $this->leave();
            }
        }
    }

    // Options are those of pheanstalk's `put`.
    public function put(string $key, string $data, int ...$options)
    {
        return $this->run(function (Pheanstalk $queue) use ($key, $data, $options) {
            $this->socket->ask("key $key", 'KEYED');
            return $queue->put($data, ...$options);
        });
    }

    // For pheanstalk. After an error version 4 connects again by itself and repeats what it sent, a put
    // without its key. So there is one connection for each client.
    public function create(): SocketInterface
    {
        return $this->socket->isOpen ? $this->socket : throw new ConnectionException(0, 'connection lost');
    }

    private function connect(): void
    {
        $this->socket = new MemberSocket($this->addresses[0]);
        $this->socket->ask("use $this->use", 'USING');
        $this->socket->ask("watch $this->watch", 'WATCHING');
        if ($this->watch !== 'default') {
            $this->socket->ask('ignore default', 'WATCHING');
        }
        $this->queue = Pheanstalk::createWithFactory($this);
    }

    private function leave(): void
    {
        $this->socket?->disconnect();
        $this->socket = null;
        $this->addresses[] = array_shift($this->addresses);
        usleep(self::PAUSE_MICROSECONDS);
    }
}

// The sockets that pheanstalk brings take their time-outs in another way in each version.
class MemberSocket implements SocketInterface
{
    private const CONNECT_SECONDS = 1;
    // Longer than any reserve waits. A frozen member is not noticed before.
    private const READ_SECONDS = 5;

    public bool $isOpen = true;
    private $stream;

    public function __construct(string $address)
    {
        $stream = @stream_socket_client("tcp://$address", $code, $message, self::CONNECT_SECONDS);
        $this->stream = $stream ?: throw new ConnectionException($code, $message);
        stream_set_timeout($this->stream, self::READ_SECONDS);
    }

    // Sends a command that pheanstalk does not know, or not under the same name in each version.
    public function ask(string $command, string $expected): void
    {
        $this->write("$command\r\n");
        $reply = $this->getLine();
        if (strtok($reply, ' ') !== $expected) {
            throw new RuntimeException("$reply in response to '$command'");
        }
    }

    public function write(string $data): void
    {
        while ($data !== '') {
            $written = @fwrite($this->stream, $data);
            $this->expect($written > 0);
            $data = substr($data, $written);
        }
    }

    public function read(int $length): string
    {
        $data = stream_get_contents($this->stream, $length);
        $this->expect(strlen($data) === $length);
        return $data;
    }

    public function getLine($readTimeout = null): string
    {
        $line = (string) fgets($this->stream);
        $this->expect(str_ends_with($line, "\r\n"));
        return rtrim($line);
    }

    public function disconnect(): void
    {
        if ($this->isOpen) {
            $this->isOpen = false;
            fclose($this->stream);
        }
    }

    private function expect(bool $isWhole): void
    {
        if (!$isWhole) {
            $this->disconnect();
            throw new ConnectionException(0, 'connection lost');
        }
    }
}
