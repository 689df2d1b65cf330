"""As at MinIO, targets of different kinds may share an ID, and the end of an ARN says which of them a rule means."""

import pytest

from bucketsd import wait_until
from errors import refused
from event_stores import Redis
from server_command import Server
from test_event_stores import set_target, summary, variables
from test_notification_targets import mc, shown, targets, webhook

WEBHOOK, REDIS = "arn:minio:sqs::PRIMARY:webhook", "arn:minio:sqs::PRIMARY:redis"


class Receivers:
    """A webhook and a list in Redis."""

    def __init__(self, hook, redis):
        self.url, self.posted = hook
        self.redis = redis
        self.redis_keys = redis.keys("events") | {"format": "access"}
        self.redis_variables = variables(redis, {"PRIMARY": self.redis_keys})
        self.webhook_variables = {"MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY": self.url}

    def of_upload(self, node, bucket, key):
        """The ARNs of the receivers that have the event of a new object, as soon as any has it."""
        node.client(retries=3).put_object(Bucket=bucket, Key=key)

        def receivers():
            posted = any(name == f"{bucket}/{key}" for _, _, name in self.posted)
            listed = any(summary(record)[0] == key for record in self.redis.records("events"))
            return [WEBHOOK] * posted + [REDIS] * listed

        return wait_until(receivers, tell=node.log_tail)


@pytest.fixture
def receivers(tmp_path):
    redis = Redis(tmp_path)
    with webhook() as hook, redis.run():
        yield Receivers(hook, redis)


def set_rules(node, bucket, *arns):
    s3 = node.client(retries=3)
    if bucket not in [one["Name"] for one in s3.list_buckets()["Buckets"]]:
        s3.create_bucket(Bucket=bucket)
    rules = [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]} for arn in arns]
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": rules})
    stored = s3.get_bucket_notification_configuration(Bucket=bucket).get("QueueConfigurations", [])
    assert tuple(rule["QueueArn"] for rule in stored) == arns


def restart(node, settings):
    assert node.terminate() == 0
    node.variables = settings
    node.start()


def test_rules_keep_their_kind_while_variables_come_and_go(receivers):
    with Server("data", **receivers.redis_variables) as node:
        set_rules(node.start(), "early", REDIS)
        restart(node, receivers.redis_variables | receivers.webhook_variables)
        assert {target["arn"] for target in targets(node).values()} == {WEBHOOK, REDIS}
        set_rules(node, "hooked", WEBHOOK)
        set_rules(node, "listed", REDIS)
        with refused(400, "InvalidArgument"):
            set_rules(node, "other", "arn:minio:sqs::PRIMARY:kafka")
        for bucket, arn in [("early", REDIS), ("hooked", WEBHOOK), ("listed", REDIS)]:
            assert receivers.of_upload(node, bucket, f"{bucket}-with-both") == [arn]

        restart(node, receivers.redis_variables)
        node.client(retries=3).put_object(Bucket="hooked", Key="waiting")
        assert receivers.of_upload(node, "listed", "alone") == [REDIS]
        restart(node, receivers.webhook_variables)
        assert receivers.of_upload(node, "hooked", "waiting") == [WEBHOOK]


def test_a_rule_for_a_missing_kind_reaches_no_other_target(receivers):
    with Server("data", **receivers.redis_variables, MINIO_NOTIFY_MYSQL_ENABLE_PRIMARY="on") as node:
        with refused(400, "InvalidArgument"):
            set_rules(node.start(), "bucket", "arn:minio:sqs::PRIMARY:mysql")
        set_rules(node, "bucket", REDIS)
        assert receivers.of_upload(node, "bucket", "key") == [REDIS]


@pytest.mark.parametrize("is_added_with_mc", [False, True])
def test_a_second_kind_takes_the_events_of_existing_rules_only_if_it_comes_with_variables(receivers, is_added_with_mc):
    with Server("data", **receivers.webhook_variables) as node:
        # While the ID is unique, the kind in the ARN does not matter.
        set_rules(node.start(), "bucket", REDIS)
        if is_added_with_mc:
            set_target(node, receivers.redis, "PRIMARY", receivers.redis_keys)
        else:
            restart(node, receivers.webhook_variables | receivers.redis_variables)
        set_rules(node, "bucket", REDIS)
        assert receivers.of_upload(node, "bucket", "before") == [WEBHOOK if is_added_with_mc else REDIS]
        set_rules(node, "bucket")
        set_rules(node, "bucket", REDIS)
        assert receivers.of_upload(node, "bucket", "after") == [REDIS]


@pytest.mark.parametrize("is_added_with_mc", [False, True])
def test_variables_for_another_kind_take_no_events_of_a_rule(receivers, is_added_with_mc):
    before = {} if is_added_with_mc else receivers.redis_variables
    with Server("data", **before) as node:
        node.start()
        if is_added_with_mc:
            set_target(node, receivers.redis, "PRIMARY", receivers.redis_keys)
        set_rules(node, "listed", REDIS)
        restart(node, before | receivers.webhook_variables)
        set_rules(node, "listed", REDIS)
        set_rules(node, "hooked", WEBHOOK)
        assert receivers.of_upload(node, "listed", "with-both") == [REDIS]
        assert receivers.of_upload(node, "hooked", "to-the-new-kind") == [WEBHOOK]
        restart(node, before)
        assert receivers.of_upload(node, "listed", "alone") == [REDIS]


def test_mc_sets_shows_and_removes_each_kind_alone(receivers):
    with Server("data") as node:
        mc(node.start(), f"admin config set it notify_webhook:PRIMARY endpoint={receivers.url}")
        for _ in range(2):
            set_target(node, receivers.redis, "PRIMARY", receivers.redis_keys)
        assert {name: target["arn"] for name, target in targets(node).items()} == {"PRIMARY": WEBHOOK, "PRIMARY.redis": REDIS}
        assert shown(node, "notify_redis:PRIMARY")["key"] == "events"
        mc(node, "mb it/bucket")
        mc(node, f"event add it/bucket {REDIS} --event put")
        mc(node, "admin config reset it notify_webhook:PRIMARY")
        assert "remove the rule first" in mc(node, "admin config reset it notify_redis:PRIMARY", works=False)
        assert receivers.of_upload(node, "bucket", "key") == [REDIS]
        mc(node, f"event rm it/bucket {REDIS} --event put")
        mc(node, "admin config reset it notify_redis:PRIMARY")
        assert targets(node) == {}
