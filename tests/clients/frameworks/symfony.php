<?php
// A minimal Symfony application, run by `bin/console`. messenger.yaml and src/ come from docs/use/symfony.md.

namespace App\Message;

use Symfony\Bundle\FrameworkBundle;
use Symfony\Component\Console\Command\Command;
use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
use Symfony\Component\HttpKernel;
use Symfony\Component\Messenger\Bridge\Doctrine\Transport as Doctrine;
use Symfony\Component\Messenger\MessageBusInterface;
use Symfony\Component\Messenger\Transport;

require_once 'Doctrine/DBAL/autoload.php';
require_once 'Symfony/Bundle/FrameworkBundle/autoload.php';
require_once 'Symfony/Component/Console/autoload.php';
require_once 'Symfony/Component/Messenger/Bridge/Beanstalkd/autoload.php';
require_once 'Symfony/Component/Messenger/Bridge/Doctrine/autoload.php';
require_once 'Symfony/Component/Yaml/autoload.php';
require './workload.php';

spl_autoload_register(function (string $class) {
    if (str_starts_with($class, 'App\\Messenger\\')) {
        require './src/' . strtr(substr($class, strlen('App\\')), '\\', '/') . '.php';
    }
});

class SendMail
{
    public function __construct(public string $name)
    {
    }
}

class Handler
{
    public function __construct(private MessageBusInterface $bus)
    {
    }

    public function __invoke(SendMail $message): void
    {
        perform($message->name, $this->dispatch(...));
    }

    public function dispatch(string $name): void
    {
        $this->bus->dispatch(new SendMail($name));
    }
}

// Connects Symfony's Doctrine transport to SQLite. A full application has DoctrineBundle for that.
class DatabaseTransports implements Transport\TransportFactoryInterface
{
    public function supports(string $dsn, array $options): bool
    {
        return str_starts_with($dsn, 'doctrine://');
    }

    public function createTransport(string $dsn, array $options, Transport\Serialization\SerializerInterface $serializer): Transport\TransportInterface
    {
        $database = \Doctrine\DBAL\DriverManager::getConnection(['driver' => 'pdo_sqlite', 'path' => 'database.sqlite']);
        $connection = new Doctrine\Connection(Doctrine\Connection::buildConfiguration($dsn), $database);
        return new Doctrine\DoctrineTransport($connection, $serializer);
    }
}

class Kernel extends HttpKernel\Kernel
{
    use FrameworkBundle\Kernel\MicroKernelTrait;

    public function registerBundles(): iterable
    {
        yield new FrameworkBundle\FrameworkBundle();
    }

    public function getProjectDir(): string
    {
        return __DIR__;
    }

    protected function configureContainer(ContainerConfigurator $container): void
    {
        $container->extension('framework', ['secret' => 'test', 'router' => ['utf8' => true]]);
        $container->import('./config/packages/messenger.yaml');
        $container->services()->set(Handler::class)->autowire()->tag('messenger.message_handler')->public();
        $container->services()->set(DatabaseTransports::class)->tag('messenger.transport_factory');
        // The manual's class is for pheanstalk 5 and later. It is registered as the default services.yaml does it.
        if (class_exists(\Pheanstalk\Values\Timeout::class)) {
            $container->services()->load('App\\Messenger\\', './src/Messenger/')->autowire()->autoconfigure();
        }
    }

    protected function configureRoutes(\Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator $routes): void
    {
    }
}

$kernel = new Kernel('prod', false);
$console = new FrameworkBundle\Console\Application($kernel);
$console->addCommands([(new Command('produce'))->setCode(
    fn () => produce($kernel->getContainer()->get(Handler::class)->dispatch(...)) ?? Command::SUCCESS
)]);
$console->run();
