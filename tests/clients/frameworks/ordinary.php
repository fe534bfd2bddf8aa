<?php
// The workload of ordinary_tests.rs. A job is the number of milliseconds for which it runs.

// Dispatches the jobs in JOBS, which is a list such as `high:20,reports:55000`.
function produce(callable $dispatch): void
{
    foreach (explode(',', getenv('JOBS')) as $job) {
        [$queue, $milliseconds] = explode(':', $job);
        $dispatch($milliseconds)->onQueue($queue);
    }
}

function perform(string $milliseconds, callable $dispatch): void
{
    // The signal of a deployment interrupts a sleep.
    for ($end = hrtime(true) + $milliseconds * 10 ** 6; hrtime(true) < $end;) {
        usleep(20000);
    }
    file_put_contents('done', "$milliseconds\n", FILE_APPEND | LOCK_EX);
}
