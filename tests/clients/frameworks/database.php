<?php
// Gives the Laravel application the state that its processes share: a database, and a cache for locks.

function use_database(): void
{
    if (!file_exists('database.sqlite')) {
        (new PDO('sqlite:database.sqlite'))->exec('
            create table jobs (id integer primary key, queue, payload, attempts int, reserved_at int, available_at int, created_at int);
            create table failed_jobs (id integer primary key, uuid, connection, queue, payload, exception, failed_at);
            create table job_batches (id, name, total_jobs int, pending_jobs int, failed_jobs int, failed_job_ids, options,
                cancelled_at int, created_at int, finished_at int);
        ');
    }
    config([
        'cache.default' => 'file',
        'cache.stores.file' => ['driver' => 'file', 'path' => 'cache'],
        'database.default' => 'sqlite',
        'database.connections.sqlite' => ['driver' => 'sqlite', 'database' => 'database.sqlite'],
        'queue.connections.database' => ['driver' => 'database', 'table' => 'jobs', 'queue' => 'default'],
        'queue.failed' => ['driver' => 'database-uuids', 'database' => 'sqlite', 'table' => 'failed_jobs'],
    ]);
}

function record(string $file, string $line): void
{
    file_put_contents($file, "$line\n", FILE_APPEND | LOCK_EX);
}
