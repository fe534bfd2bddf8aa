<?php
// The jobs of a lifecycle run. A job's name is its host and the time at which it was sent. The files `acknowledged` and
// `done` get a line for each job, with its name and the time.

const PAUSE_MICROSECONDS = 100000;
// Every third job waits in a tube without workers, so that each backup and each survivor has jobs to lose.
const RESTING_ONE_IN = 3;

function record(string $file, string $name): void
{
    file_put_contents($file, "$name " . hrtime(true) . "\n", FILE_APPEND | LOCK_EX);
}

// True for only one of all processes.
function take_request(string $file): bool
{
    return file_exists($file) && @rename($file, "$file.taken");
}

// After an exception, the supervisor starts it again.
function produce(callable $dispatch): void
{
    for ($count = 1; ; $count++) {
        if (take_request('poison')) {
            $dispatch('poison');
        }
        $name = basename(getcwd()) . '@' . hrtime(true);
        $dispatch($name)->onQueue($count % RESTING_ONE_IN === 0 ? 'mail.resting' : 'mail.send');
        record('acknowledged', $name);
        usleep(PAUSE_MICROSECONDS);
    }
}

function perform(string $name, callable $dispatch): void
{
    if ($name === 'poison') {
        posix_kill(getmypid(), SIGKILL);
    }
    if (take_request('hold')) {
        // The run kills this worker meanwhile.
        sleep(50);
    }
    record('done', $name);
}
