"""A client of s3-locks whose wall clock is ahead takes a lock that another client holds.

    pip install s3-locks==0.1.0
    minio server --address 127.0.0.1:9000 data &
    python3 s3_locks_clock.py 9000

The exit code is 1 if the bug shows.
"""

import sys
import time
import uuid
from unittest.mock import patch

import boto3
from s3_locks.main import S3Lock

BUCKET = f"reproduction-{uuid.uuid4().hex}"
s3 = boto3.client(
    "s3",
    endpoint_url=f"http://127.0.0.1:{sys.argv[1]}",
    aws_access_key_id="minioadmin",
    aws_secret_access_key="minioadmin",
    region_name="us-east-1",
)
s3.create_bucket(Bucket=BUCKET)
S3Lock(BUCKET, "lock", 30, s3_client=s3).acquire()
with patch("time.time", return_value=time.time() + 31):
    S3Lock(BUCKET, "lock", 30, s3_client=s3).acquire()
sys.exit("BUG: acquire() succeeded for both clients.")
