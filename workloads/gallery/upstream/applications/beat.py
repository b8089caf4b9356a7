"""A Celery application with RedBeat's scheduler. As a program, it saves a yearly task that is already due."""

import os
from datetime import UTC, datetime, timedelta

from celery import Celery
from celery.schedules import schedule
from redbeat import RedBeatSchedulerEntry

app = Celery("beat", broker=os.environ["REDIS_URL"])
app.conf.beat_scheduler = "redbeat.RedBeatScheduler"

if __name__ == "__main__":
    yearly, last_run = schedule(timedelta(days=365)), datetime(2020, 1, 1, tzinfo=UTC)
    RedBeatSchedulerEntry("yearly", "tasks.bill", yearly, last_run_at=last_run, app=app).save()
