<?php
// The workload of packaging/tests/restarts, for tests/clients/frameworks/laravel.php.

function boot_workload(): void
{
    // A request uses its connection twice, so that a stop can fall between its commands.
    app('router')->get('/order/{name}', function (string $name) {
        send("$name-first");
        usleep(30000);
        send("$name-second");
    });
    app('router')->get('/slow/{name}', fn (string $name) => send("slow-$name"));
}

function send(string $name): void
{
    SendMail::dispatch($name);
    record('sent', $name);
}

function perform(string $name): void
{
    record('started', $name);
    // A signal would cut a single sleep short.
    $end = microtime(true) + (str_starts_with($name, 'slow-') ? 4 : 0.005);
    while (microtime(true) < $end || file_exists('hold')) {
        usleep(5000);
    }
    record('done', $name);
}

function record(string $file, string $line): void
{
    file_put_contents($file, "$line\n", FILE_APPEND | LOCK_EX);
}
