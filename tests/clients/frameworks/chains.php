<?php
// A Laravel workload whose jobs dispatch others: a chain, a batch that grows, and a batch with a callback.

use Illuminate\Support\Facades\Bus;

require './database.php';

class Step implements Illuminate\Contracts\Queue\ShouldQueue
{
    use Illuminate\Bus\Batchable, Illuminate\Bus\Queueable, Illuminate\Queue\InteractsWithQueue;

    public function __construct(public string $name)
    {
    }

    // The first step of each kind runs until the file `finish` exists.
    public function handle(): void
    {
        record('started', $this->name);
        while (!file_exists('finish')) {
            usleep(20000);
        }
        if ($this->name === 'batch-1') {
            $this->batch()->add([new Step('batch-2')]);
        }
    }
}

class Callback
{
    public function __invoke(): void
    {
        Bus::dispatch(new Step('callback-2'));
    }
}

function boot_workload(): void
{
    use_database();
    // A batch adds jobs within a transaction, during which SQLite would lock out the other workers.
    if ($kind = getenv('KIND')) {
        file_exists("$kind.sqlite") || copy('database.sqlite', "$kind.sqlite");
        config(['database.connections.sqlite.database' => "$kind.sqlite"]);
        config(['queue.connections.beanstalkd.queue' => $kind]);
    }
}

function produce(): void
{
    match (getenv('KIND')) {
        'chain' => Bus::chain([new Step('chain-1'), new Step('chain-2'), new Step('chain-3')])->dispatch(),
        'batch' => Bus::batch([new Step('batch-1')])->dispatch(),
        'callback' => Bus::batch([new Step('callback-1')])->then(new Callback())->dispatch(),
        default => web_request(),
    };
}

// Prints the error of a dispatch, and the seconds that it took.
function web_request(): void
{
    $began = microtime(true);
    try {
        Bus::dispatch(new Step('web'));
    } catch (Throwable $error) {
        printf('%s %.3f', $error::class, microtime(true) - $began);
    }
}
