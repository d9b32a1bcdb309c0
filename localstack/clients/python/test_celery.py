"""A Celery worker on the SQS and RabbitMQ emulators."""

import os
from queue import Queue
from urllib.parse import urlsplit

import pytest
from celery import Celery, Task
from celery.contrib.testing.worker import start_worker
from celery.exceptions import Reject

WAIT = 60  # seconds; only a failing test waits this long

pytestmark = pytest.mark.slow


def run_task_that_fails_twice(app: Celery, name: str) -> None:
    """The task is rejected and requeued, then retried, and then succeeds."""
    app.conf.update(task_default_queue=name, task_acks_late=True, worker_hijack_root_logger=False)
    attempts: list[int] = []
    results: Queue[int] = Queue()

    @app.task(bind=True, name=name, shared=False)
    def add(task: Task, x: int, y: int) -> None:
        attempts.append(task.request.retries)
        if len(attempts) == 1:
            raise Reject("not now", requeue=True)
        if task.request.retries == 0:
            raise task.retry(countdown=0)
        results.put(x + y)

    with app, start_worker(app, perform_ping_check=False, shutdown_timeout=WAIT):
        add.delay(2, 3)
        assert results.get(timeout=WAIT) == 5
    assert attempts == [0, 0, 1]


def test_sqs(name: str) -> None:
    address = urlsplit(os.environ["AWS_ENDPOINT_URL_SQS"]).netloc
    options = {"region": "us-east-1", "is_secure": False, "wait_time_seconds": 1, "polling_interval": 0.1}
    run_task_that_fails_twice(Celery(broker=f"sqs://local:local@{address}", broker_transport_options=options), name)


@pytest.mark.parametrize("queue_type", ["classic", "quorum"])
def test_rabbitmq(name: str, queue_type: str) -> None:
    app = Celery(
        broker=os.environ["AMQP_URL"],
        broker_transport_options={"confirm_publish": True},
        task_default_queue_type=queue_type,
    )
    run_task_that_fails_twice(app, name)
