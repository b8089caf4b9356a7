<?php
// Runs a program while it holds Symfony's lock on Redis: symfony_lock.php HOST:PORT NAME TTL_MS PROGRAM
// It refreshes the lock after each third of the lease, and ends the program if that fails.
require 'Predis/autoload.php';
require 'Symfony/Component/Lock/autoload.php';

use Symfony\Component\Lock\{LockFactory, Store\RedisStore};

[, $address, $name, $milliseconds, $program] = $argv;
$ttl = $milliseconds / 1000;
$redis = new Predis\Client("tcp://$address?timeout=" . $ttl / 4 . '&read_write_timeout=' . $ttl / 4);
$lock = (new LockFactory(new RedisStore($redis, $ttl)))->createLock($name, $ttl);
$refreshed = hrtime(true);
$lock->acquire() or exit(1);
$child = proc_open([$program], [], $pipes);
try {
    for (; proc_get_status($child)['running']; usleep(10000)) {
        if (hrtime(true) - $refreshed > $ttl / 3 * 1e9) {
            $refreshed = hrtime(true);
            $lock->refresh();
        }
    }
} finally {
    proc_terminate($child);
    proc_close($child);
}
$lock->release();
