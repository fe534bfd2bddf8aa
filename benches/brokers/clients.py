"""One blocking interface to the client library of each broker, with one request in flight."""

import asyncio
from collections.abc import Generator
from typing import Any, Protocol

import greenstalk
import nats
import nats.js.api
import pika

HOST = "127.0.0.1"
QUEUE = "jobs"
TAKE_TIMEOUT_SECONDS = 30
# NATS drops a request that has no leader, so this bounds how late a producer notices a new one.
NATS_RETRY_SECONDS = 0.25


class Unacknowledged(Exception):
    """A put got no acknowledgement. It may have succeeded."""


class Client(Protocol):
    """A connection to one node."""

    def put(self, body: bytes) -> None:
        """Returns when the broker has acknowledged the job."""

    def take(self) -> bytes:
        """Waits for a job, acknowledges it, and returns its body."""

    def backlog(self) -> int:
        """The number of jobs that wait."""

    def close(self) -> None:
        """Closes the connection, which returns prefetched jobs."""


class Beanpole:
    """greenstalk: put, reserve and delete."""

    def __init__(self, port: int) -> None:
        self.client: Any = greenstalk.Client((HOST, port), encoding=None, use=QUEUE, watch=QUEUE)

    def put(self, body: bytes) -> None:
        self.client.put(body)

    def take(self) -> bytes:
        job = self.client.reserve(timeout=TAKE_TIMEOUT_SECONDS)
        self.client.delete(job)
        return bytes(job.body)

    def backlog(self) -> int:
        return int(self.client.stats_tube(QUEUE)["current-jobs-ready"])

    def close(self) -> None:
        self.client.close()


class RabbitMq:
    """pika: publisher confirms, and a consumer with prefetch 1. AMQP does not confirm an ack."""

    def __init__(self, port: int) -> None:
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(HOST, port))
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()
        self.channel.basic_qos(prefetch_count=1)
        self.persistent = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
        # The consumer starts with the first `next`.
        self.deliveries: Generator[Any, None, None] = self.channel.consume(
            QUEUE, inactivity_timeout=TAKE_TIMEOUT_SECONDS
        )

    def create_queue(self) -> None:
        self.channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"})

    def put(self, body: bytes) -> None:
        try:
            self.channel.basic_publish("", QUEUE, body, self.persistent, mandatory=True)
        except pika.exceptions.NackError as error:
            raise Unacknowledged from error

    def take(self) -> bytes:
        method, _, body = next(self.deliveries)
        if method is None:
            raise TimeoutError("no job was delivered")
        self.channel.basic_ack(method.delivery_tag)
        return bytes(body)

    def backlog(self) -> int:
        return int(self.channel.queue_declare(QUEUE, passive=True).method.message_count or 0)

    def close(self) -> None:
        self.connection.close()


class Nats:
    """nats-py: a work-queue stream, and a shared pull consumer with confirmed acks."""

    def __init__(self, port: int) -> None:
        self.run = asyncio.new_event_loop().run_until_complete
        self.connection = self.run(nats.connect(f"nats://{HOST}:{port}", allow_reconnect=False))
        self.stream = self.connection.jetstream(timeout=2)
        self.consumer = self.run(self.stream.pull_subscribe_bind(QUEUE, stream=QUEUE))

    def create_queue(self) -> None:
        retention = nats.js.api.RetentionPolicy.WORK_QUEUE
        self.run(self.stream.add_stream(name=QUEUE, retention=retention, num_replicas=3))
        self.run(self.stream.add_consumer(QUEUE, durable_name=QUEUE))

    def leader_name(self) -> str:
        cluster = self.run(self.stream.stream_info(QUEUE)).cluster
        if not cluster or not cluster.leader or len(cluster.replicas or []) != 2:
            raise ConnectionError("the stream has no leader with two followers")
        return cluster.leader

    def put(self, body: bytes) -> None:
        try:
            self.run(self.stream.publish(QUEUE, body, timeout=NATS_RETRY_SECONDS))
        except nats.errors.Error as error:
            raise Unacknowledged from error

    def take(self) -> bytes:
        [message] = self.run(self.consumer.fetch(1, timeout=TAKE_TIMEOUT_SECONDS))
        self.run(message.ack_sync(timeout=TAKE_TIMEOUT_SECONDS))
        return message.data

    def backlog(self) -> int:
        return self.run(self.stream.stream_info(QUEUE)).state.messages

    def close(self) -> None:
        self.run(self.connection.close())
