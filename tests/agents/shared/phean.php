<?php
// A producer or a worker with pheanstalk 4: see application.rs.

require_once 'Pheanstalk/autoload.php';

use Pheanstalk\Pheanstalk;
use Pheanstalk\SocketFactory;

ini_set('display_errors', 'stderr');
error_reporting(E_ERROR);
// Only a stream has a read timeout in this version.
ini_set('default_socket_timeout', '5');

function connect(string $address): Pheanstalk
{
    [$host, $port] = explode(':', $address);
    return Pheanstalk::createWithFactory(new SocketFactory($host, (int) $port, 1, SocketFactory::STREAM));
}

function request(array $addresses, int $number): string
{
    shuffle($addresses);
    foreach ($addresses as $address) {
        try {
            connect($address)->useTube('phean')->put("$number", ttr: 5);
            return 'put';
        } catch (Exception) {
        }
    }
    return 'failed';
}

function put(array $addresses): void
{
    pcntl_signal(SIGCHLD, SIG_IGN);
    for ($number = 0;; $number++) {
        echo "begin $number\n";
        if (pcntl_fork() === 0) {
            mt_srand($number);
            echo request($addresses, $number) . " $number\n";
            exit;
        }
        usleep(100_000);
    }
}

function work(array $addresses): void
{
    for ($attempt = 0;; $attempt++) {
        try {
            $queue = connect($addresses[$attempt % count($addresses)])->watchOnly('phean');
            while (true) {
                if ($job = $queue->reserveWithTimeout(2)) {
                    echo "got {$job->getData()}\n";
                    $queue->delete($job);
                }
            }
        } catch (Exception) {
            usleep(100_000);
        }
    }
}

['put' => put(...), 'work' => work(...)][$argv[1]](array_slice($argv, 2));
