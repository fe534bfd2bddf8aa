<?php
// A Laravel workload with one long-lived producer, which uses the manual's failover connection.

use Illuminate\Queue;

require './database.php';

function boot_workload(): void
{
    use_database();
    config(['queue.connections' => (require './failover.php') + config('queue.connections')]);
    require './every-queue.php';
    app('events')->listen(Queue\Events\QueueFailedOver::class, fn ($event) => record('errors', $event->exception::class));
    if (getenv('COUNT_LOOPS')) {
        app('queue')->looping(fn () => record('loops', 'loop'));
    }
}

// Dispatches until the file `stop` exists. A file named after each connection lists the jobs that it has accepted.
// With QUEUES, it only dispatches one job to each of these queues, and names the job after its queue.
function produce(): void
{
    app('events')->listen(fn (Queue\Events\JobQueued $event) => record($event->connectionName, $event->job->name));
    if ($queues = getenv('QUEUES')) {
        foreach (explode(',', $queues) as $queue) {
            push(new SendMail($queue), $queue);
        }
        return;
    }
    for ($number = 0; !file_exists('stop'); $number++) {
        record('requested', "job-$number");
        push(new SendMail("job-$number"));
        usleep(20000);
    }
}

function push(SendMail $job, ?string $queue = null): mixed
{
    if (class_exists(Queue\FailoverQueue::class)) {
        return app('queue')->connection('failover')->pushOn($queue, $job);
    }
    // The Laravel of Debian 12 is older than the driver.
    foreach (config('queue.connections.failover.connections') as $name) {
        try {
            return app('queue')->connection($name)->pushOn($queue, $job);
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
