<?php
// Laravel's queue on phpredis. One process pushes the jobs, and then pops and runs them as a worker does.
require __DIR__ . '/steps.php';
foreach (['Queue', 'Redis', 'Bus', 'Events'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

use Illuminate\{Bus, Contracts, Events, Queue};

class Sum implements Contracts\Queue\ShouldQueue
{
    use Queue\InteractsWithQueue;

    public static array $results = [];

    public function __construct(public array $ids, public int $attempts_needed = 1)
    {
    }

    public function handle(): void
    {
        if ($this->attempts() < $this->attempts_needed) {
            $this->release();
        } else {
            self::$results[] = array_sum($this->ids);
        }
    }
}

$manager = new Queue\Capsule\Manager();
$app = $manager->getContainer();
$app->instance(Contracts\Container\Container::class, $app);
$app->instance(Contracts\Bus\Dispatcher::class, new Bus\Dispatcher($app));
$app->instance(Contracts\Events\Dispatcher::class, new Events\Dispatcher($app));
$app->instance('redis', new Illuminate\Redis\RedisManager($app, 'phpredis', ['default' => ['host' => '127.0.0.1', 'port' => PORT]]));
$manager->addConnection(['driver' => 'redis', 'queue' => 'default']);
$queue = $manager->getConnection();

/** Runs jobs until none is waiting, delayed or reserved, and returns their results. */
function run_jobs(): array
{
    global $queue;
    Sum::$results = [];
    while (($job = $queue->pop()) || $queue->size() > 0) {
        $job ? $job->fire() : usleep(20000);
    }
    return Sum::$results;
}

function features(): void
{
    global $queue;
    $queue->bulk([new Sum([1], attempts_needed: 3), new Sum([2])]);
    expect([2, 1], run_jobs());

    $queue->later(1, new Sum([3]));
    expect([3], run_jobs());

    $queue->later(3600, new Sum([4]));
    expect(null, $queue->pop());
    expect(1, $queue->clear('default'));
}

function work(int $count): void
{
    global $queue;
    foreach (range(1, $count) as $n) {
        $queue->push(new Sum([$n, 1]));
    }
    expect(range(2, $count + 1), run_jobs());
}

function large_job(int $count): void
{
    global $queue;
    $ids = range(1, $count);
    $queue->push(new Sum($ids));
    expect([array_sum($ids)], run_jobs());
}

serve();
