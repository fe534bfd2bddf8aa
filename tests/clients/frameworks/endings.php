<?php
// A Laravel workload of batches, chains and unique jobs that never succeed. Every run and callback is a line in `events`.

use Illuminate\Contracts\Queue\ShouldBeUnique;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Support\Facades\Bus;

require './database.php';

class Step implements ShouldQueue
{
    use Illuminate\Bus\Batchable, Illuminate\Bus\Queueable, Illuminate\Queue\InteractsWithQueue;

    public ?int $timeout;

    public function __construct(public string $name, public string $fault = 'none')
    {
        $this->timeout = $fault === 'timeout' ? 1 : null;
    }

    public function handle(): void
    {
        record('events', "$this->name ran");
        match ($this->fault) {
            'throw' => throw new RuntimeException('every attempt fails'),
            'timeout' => sleep(30),
            'crash' => posix_kill(getmypid(), SIGKILL),
            'none' => null,
        };
    }

    public function failed(): void
    {
        record('events', "$this->name failed");
    }
}

class UniqueStep extends Step implements ShouldBeUnique
{
    public function uniqueId(): string
    {
        return explode(' ', $this->name)[0];
    }
}

function boot_workload(): void
{
    use_database();
}

// The second call shows whether the unique locks have been released.
function produce(): void
{
    $isRepeated = file_exists('events');
    foreach (['throw', 'timeout', 'crash'] as $fault) {
        if ($isRepeated) {
            dispatch(new UniqueStep("unique-$fault successor"));
            continue;
        }
        Bus::batch([new Step("batch-$fault", $fault)])
            ->then(fn () => record('events', "batch-$fault then"))
            ->catch(fn () => record('events', "batch-$fault catch"))
            ->finally(fn () => record('events', "batch-$fault finally"))
            ->dispatch();
        Bus::chain([new Step("chain-$fault", $fault), new Step("chain-$fault successor")])
            ->catch(fn () => record('events', "chain-$fault catch"))
            ->dispatch();
        dispatch(new UniqueStep("unique-$fault", $fault));
        dispatch(new UniqueStep("unique-$fault duplicate"));
    }
}
