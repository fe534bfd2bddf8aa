<?php
// The workload of fairness_tests.rs. A job is the number of its shop and the time at which it was dispatched.

const SHOPS = 50;
const JOB_MICROSECONDS = 50000;

// With BURST, shop 0 dispatches so many jobs. Otherwise each other shop dispatches one per second, for DURATION seconds.
function produce(callable $dispatch): void
{
    $burst = (int) getenv('BURST');
    $start = hrtime(true);
    for ($job = 0; $job < ($burst ?: SHOPS * getenv('DURATION')); $job++) {
        if (!$burst) {
            usleep(max(0, intdiv($start + $job * intdiv(10 ** 9, SHOPS) - hrtime(true), 1000)));
        }
        $shop = $burst ? 0 : 1 + $job % SHOPS;
        $order = "$shop " . hrtime(true);
        require './dispatch.php';
    }
}

function perform(string $order, callable $dispatch): void
{
    $start = hrtime(true);
    usleep(JOB_MICROSECONDS);
    file_put_contents('done', "$order $start " . hrtime(true) . "\n", FILE_APPEND | LOCK_EX);
}
