"""Message brokers that get events: real ones, each with its own client.

The test command unpacks NATS and RabbitMQ from Debian's packages. Kafka comes from Maven Central.

`receive(count)` returns all messages until there are so many different ones: an event that was not acknowledged in time is sent again.
"""

import asyncio
import contextlib
import os
import socket
import struct
import subprocess

import aiokafka
import nats
import pika
import pytest

from bucketsd import TARGET, free_port
from programs import program, running

# Each broker refuses longer messages. Only the event of a very long key is one.
MESSAGE_BYTES_MAX = 2000


class Nats:
    """A stream of JetStream."""

    def __init__(self, directory):
        self.port = free_port()
        self.url = f"nats://127.0.0.1:{self.port}/photos"
        self.command = [program("nats-server"), "-js", "-sd", directory, "-a", "127.0.0.1", "-p", self.port]

    @contextlib.contextmanager
    def run(self):
        with running(self.command, self.port):
            yield

    def prepare(self):
        async def prepare():
            client = await nats.connect(f"nats://127.0.0.1:{self.port}")
            await client.jetstream().add_stream(name="events", subjects=["photos"], max_msg_size=MESSAGE_BYTES_MAX)
            await client.close()

        asyncio.run(prepare())

    def receive(self, count):
        async def receive():
            client = await nats.connect(f"nats://127.0.0.1:{self.port}")
            # The stream itself drops what comes again.
            messages = await client.jetstream().subscribe("photos", ordered_consumer=True)
            received = [(await messages.next_msg(30)).data for _ in range(count)]
            await client.close()
            return received

        return asyncio.run(receive())


class RabbitMq:
    """A queue."""

    def __init__(self, directory):
        root = TARGET / "rabbitmq"
        self.program = root / "usr/lib/rabbitmq/bin/rabbitmq-server"
        if not self.program.exists():
            pytest.skip("RabbitMQ is not installed")
        self.port, distribution_port, self.epmd_port = free_port(), free_port(), free_port()
        self.url = f"amqp://guest:guest@127.0.0.1:{self.port}/%2f?routing_key=photos"
        # Debian's `erl` only starts `erlexec`, and expects everything below /usr/lib/erlang.
        erlang = root / "usr/lib/erlang"
        binaries = next(erlang.glob("erts-*")) / "bin"
        (directory / "erl").symlink_to(binaries / "erlexec")
        self.epmd = binaries / "epmd"
        self.environment = {
            **os.environ,
            "PATH": f"{directory}:{os.environ['PATH']}",
            "ROOTDIR": str(erlang),
            "BINDIR": str(binaries),
            "EMU": "beam",
            "PROGNAME": "erl",
            "ERL_EPMD_PORT": str(self.epmd_port),
            "ERL_CRASH_DUMP": str(directory / "crash"),
            "HOME": str(directory),
            "RABBITMQ_NODENAME": f"buckets{self.port}@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            # Otherwise idle threads spin, and take the CPU from the one that starts the broker.
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none",
            "RABBITMQ_SERVER_START_ARGS": f"-rabbit max_message_size {MESSAGE_BYTES_MAX}",
            "RABBITMQ_NODE_PORT": str(self.port),
            "RABBITMQ_DIST_PORT": str(distribution_port),
            "RABBITMQ_MNESIA_BASE": str(directory),
            "RABBITMQ_LOG_BASE": str(directory),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(directory / "plugins"),
        }

    @contextlib.contextmanager
    def run(self):
        port_mapper = running([self.epmd, "-port", self.epmd_port], self.epmd_port)
        with port_mapper, running([self.program], self.port, env=self.environment):
            yield

    def channel(self):
        return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.port)).channel()

    def control(self, *arguments):
        command = [self.program.with_name("rabbitmqctl"), *arguments]
        return subprocess.run(command, env=self.environment, check=True, capture_output=True, text=True).stdout

    def prepare(self):
        self.channel().queue_declare("photos", durable=True)

    def receive(self, count):
        messages, received = self.channel().consume("photos", auto_ack=True, inactivity_timeout=30), []
        while len(set(received)) < count:
            _, _, body = next(messages)
            assert body is not None, f"no more than these arrive: {received}"
            received.append(body)
        return received


class Kafka:
    """A topic with several partitions, and a quota that ten events exceed."""

    bytes_per_second = 4000

    def __init__(self, directory):
        self.libraries = TARGET / "kafka/libraries"
        if not self.libraries.exists():
            pytest.skip("Kafka is not installed")
        self.directory = directory
        self.port, controller = free_port(), free_port()
        self.url = f"kafka://127.0.0.1:{self.port}/photos"
        self.properties = directory / "server.properties"
        self.properties.write_text(f"""
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
log.dirs={directory}/log
num.partitions=3
offsets.topic.replication.factor=1
message.max.bytes={MESSAGE_BYTES_MAX}
quota.window.num=2
""")

    def add_tls_and_sasl(self, certificate, key):
        """Returns the URL of another listener."""
        port, keystore = free_port(), self.directory / "keystore.pem"
        keystore.write_text(key.read_text() + certificate.read_text())
        settings = self.properties.read_text().replace("listeners=", f"listeners=SASL_SSL://127.0.0.1:{port},")
        self.properties.write_text(f"""{settings}
listener.security.protocol.map=SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location={keystore}
sasl.enabled.mechanisms=PLAIN
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_buckets="secret";
""")
        return f"kafkas://buckets:secret@127.0.0.1:{port}/photos"

    def java(self, *arguments):
        # Without the second compiler, which pays only after minutes.
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{self.libraries}/*", *arguments]

    @contextlib.contextmanager
    def run(self):
        if not (self.directory / "log").exists():
            form = ["kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAAAAQ", "-c", str(self.properties)]
            subprocess.run(self.java(*form), check=True, capture_output=True)
        with running(self.java("kafka.Kafka", self.properties), self.port):
            yield

    def prepare(self):
        self.set_quota()
        # Asking for its metadata creates the topic.
        self.consume(0)

    def set_quota(self):
        """AlterClientQuotas, version 0, for which the client has no method."""

        def text(value):
            return struct.pack(">h", len(value)) + value.encode()

        one = struct.pack(">i", 1)
        request = struct.pack(">hhi", 49, 0, 1) + text("test") + one + one + text("client-id") + text("buckets")
        request += one + text("producer_byte_rate") + struct.pack(">d??", self.bytes_per_second, False, False)
        with socket.create_connection(("127.0.0.1", self.port)) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            *_, error = struct.unpack(">iiiih", connection.makefile("rb").read(18))
        assert error == 0

    def receive(self, count):
        return self.consume(count)

    def consume(self, count):
        async def consume():
            consumer = aiokafka.AIOKafkaConsumer(
                "photos", bootstrap_servers=f"127.0.0.1:{self.port}", auto_offset_reset="earliest"
            )
            await consumer.start()
            received = []
            while len(set(received)) < count:
                received.append((await asyncio.wait_for(consumer.getone(), 30)).value)
            await consumer.stop()
            return received

        return asyncio.run(consume())
