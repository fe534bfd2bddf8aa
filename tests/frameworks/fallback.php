<?php
// A Laravel workload with one long-lived producer, which uses the manual's failover connection.

use Illuminate\Queue;

require './database.php';

function boot_workload(): void
{
    use_database();
    config(['queue.connections' => (require './failover.php') + config('queue.connections')]);
}

// Dispatches until the file `stop` exists. A file named after each connection lists the jobs that it has accepted.
function produce(): void
{
    app('events')->listen(fn (Queue\Events\JobQueued $event) => record($event->connectionName, $event->job->name));
    for ($number = 0; !file_exists('stop'); $number++) {
        record('requested', "job-$number");
        push(new SendMail("job-$number"));
        usleep(20000);
    }
}

function push(SendMail $job): mixed
{
    if (class_exists(Queue\FailoverQueue::class)) {
        return app('queue')->connection('failover')->push($job);
    }
    // Debian's Laravel is older than the driver.
    foreach (config('queue.connections.failover.connections') as $name) {
        try {
            return app('queue')->connection($name)->push($job);
        } catch (Pheanstalk\Exception $error) {
            record('errors', $error::class);
        }
    }
    throw $error;
}

function perform(string $name): void
{
    record('done', $name);
}
