"""Schedules two jobs that are already due."""

import os
from datetime import UTC, datetime

from redis import Redis
from rq_scheduler import Scheduler

scheduler = Scheduler(connection=Redis.from_url(os.environ["REDIS_URL"]))
for day in (1, 2):
    scheduler.enqueue_at(datetime(2020, 1, day, tzinfo=UTC), "os.getcwd", job_id=f"job-{day}")
