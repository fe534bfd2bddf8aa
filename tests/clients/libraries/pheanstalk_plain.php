<?php
// Runs jobs.php of docs/use/plain.md. A producer prints the jobs that it has put, and a worker those that it has received.

require 'Pheanstalk/autoload.php';
require './jobs.php';

ini_set('display_errors', 'stderr');
if ($argv[1] === 'work') {
    work(function (string $body) {
        echo "$body\n";
        if ($body === 'bad') {
            throw new RuntimeException($body);
        }
    });
}
for ($body = 'bad', $number = 1; !file_exists('stop'); $body = 'job-' . $number++) {
    put($body);
    echo "$body\n";
    usleep(50_000);
}
