"""Copies `in` to `out` with Faust, as its documentation shows. Run it with the arguments `worker --without-web`."""

import os

import faust

brokers = [f"kafka://{address}" for address in os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")]
app = faust.App("service", broker=brokers, datadir=os.environ["GREGOR_RUN_DIR"] + "/faust")
source, target = (app.topic(name, key_serializer="raw", value_serializer="raw") for name in ("in", "out"))


@app.agent(source)
async def copy(stream):
    async for key, value in stream.items():
        await target.send(key=key, value=value)


app.main()
