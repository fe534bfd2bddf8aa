<?php
// A Laravel job whose first attempt times out, and leaves a child process that has inherited the worker's socket.

class Convert implements Illuminate\Contracts\Queue\ShouldQueue
{
    use Illuminate\Bus\Queueable, Illuminate\Queue\InteractsWithQueue;

    public int $timeout = 1;

    public function handle(): void
    {
        if ($this->attempts() === 1) {
            // The child ends when the test removes its directory.
            exec('setsid timeout 120 sh -c "while [ -e workload.php ]; do sleep 0.2; done" >/dev/null 2>&1 &');
            sleep(30);
        }
        file_put_contents('done', "$this->queue\n", FILE_APPEND | LOCK_EX);
    }
}

function produce(): void
{
    dispatch(new Convert())->onQueue('default');
    dispatch(new Convert())->onQueue('orders.1');
}
