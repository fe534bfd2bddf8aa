<?php
// The jobs of both test applications. A job is a name such as `job-17`. They report to the test through files in the
// working directory, with one name per line.

function record(string $file, string $line): void
{
    file_put_contents($file, "$line\n", FILE_APPEND | LOCK_EX);
}

function lines(string $file): array
{
    return file($file, FILE_IGNORE_NEW_LINES);
}

// Dispatches the requested jobs. After an exception, the test starts it again.
function produce(callable $dispatch): void
{
    foreach (array_diff(lines('requested'), lines('sent')) as $name) {
        $dispatch($name);
        record('sent', $name);
    }
}

function perform(string $name, callable $dispatch): void
{
    [$kind, $number] = explode('-', $name);
    if ($kind === 'poison') {
        posix_kill(getmypid(), SIGKILL);
    }
    if ($kind === 'broken' && !file_exists('fixed')) {
        record('crashed', "$name " . hrtime(true));
        posix_kill(getmypid(), SIGKILL);
    }
    if ($kind === 'rejected' && !file_exists('fixed')) {
        throw new RuntimeException('every attempt fails');
    }
    if ($kind === 'slow') {
        record('started', $name);
        sleep((int) $number);
    }
    if ($kind === 'hold') {
        // A worker that has dispatched a job has sent `use`, which changes how pheanstalk reconnects.
        $dispatch("child-$name");
        record('holding', "$number-" . getenv('WORKER'));
        $test = posix_getppid();
        while (!in_array($number, lines('released'), true) && posix_getppid() === $test) {
            usleep(20000);
        }
    }
    if ($kind === 'job' && $number % 50 === 0 && !in_array($name, lines('thrown'), true)) {
        record('thrown', $name);
        throw new RuntimeException('the first attempt fails');
    }
    record('done', $name);
}
