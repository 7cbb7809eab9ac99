"""Copies a topic to text files twice, with and without `maxOffsetsPerTrigger`.

Usage: spark_copy.py SERVERS TOPIC DIRECTORY JARS
"""

import sys

from pyspark.sql import SparkSession

servers, topic, directory, jars = sys.argv[1:]
builder = SparkSession.builder.master("local[2]").config("spark.jars", jars).config("spark.ui.enabled", "false")
spark = builder.config("spark.driver.host", "127.0.0.1").config("spark.driver.bindAddress", "127.0.0.1").getOrCreate()
source = {"kafka.bootstrap.servers": servers, "subscribe": topic, "startingOffsets": "earliest"}
for name, limit in ("unlimited", {}), ("limited", {"maxOffsetsPerTrigger": "20"}):
    values = spark.readStream.format("kafka").options(**source, **limit).load().selectExpr("CAST(value AS STRING)")
    values.writeStream.start(f"{directory}/{name}", format="text", checkpointLocation=f"{directory}/{name}-checkpoint")
spark.streams.awaitAnyTermination()
