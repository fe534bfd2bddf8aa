<?php
// A minimal Laravel application, run by `artisan`. The included files come from docs/use/laravel.md.

use Illuminate\Contracts;
use Illuminate\Foundation;
use Symfony\Component\Console;

require 'Illuminate/autoload.php';
require 'Pheanstalk/autoload.php';
require './workload.php';

class SendMail implements Contracts\Queue\ShouldQueue
{
    use Foundation\Bus\Dispatchable, Illuminate\Bus\Queueable;

    public function __construct(public string $name)
    {
    }

    public function handle(): void
    {
        perform($this->name, self::dispatch(...));
    }

    public function failed(): void
    {
        file_put_contents('failed', "$this->name\n", FILE_APPEND | LOCK_EX);
    }
}

class AppServiceProvider extends Illuminate\Support\ServiceProvider
{
    public function boot(): void
    {
        require './reportable.php';
        if (function_exists('boot_workload')) {
            boot_workload();
        }
    }
}

class Kernel extends Foundation\Console\Kernel
{
    protected function commands(): void
    {
        $this->command('produce', fn () => produce(SendMail::dispatch(...)));
    }
}

$app = new Foundation\Application(__DIR__);
$app->singleton(Contracts\Console\Kernel::class, Kernel::class);
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);
// The workers of Laravel 9 and later need this service.
$app->bind(Contracts\Foundation\MaintenanceMode::class, Foundation\FileBasedMaintenanceMode::class);
$app->afterBootstrapping(Foundation\Bootstrap\LoadConfiguration::class, fn () => config([
    'app.providers' => [
        Illuminate\Bus\BusServiceProvider::class,
        Illuminate\Cache\CacheServiceProvider::class,
        Illuminate\Database\DatabaseServiceProvider::class,
        Illuminate\Filesystem\FilesystemServiceProvider::class,
        Illuminate\Queue\QueueServiceProvider::class,
        Foundation\Providers\ConsoleSupportServiceProvider::class,
        AppServiceProvider::class,
    ],
    'cache' => ['default' => 'array', 'stores' => ['array' => ['driver' => 'array']]],
    'logging' => ['default' => 'stderr', 'channels' => ['stderr' => ['driver' => 'errorlog']]],
    'queue.failed' => ['driver' => 'null'],
]));
exit($app->make(Contracts\Console\Kernel::class)->handle(new Console\Input\ArgvInput(), new Console\Output\ConsoleOutput()));
