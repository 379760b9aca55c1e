"""The child process of `spark.Spark`. It reads a statement from each line, and answers with one line of JSON."""

import importlib
import json
import os
import sys


def main() -> None:
    # The JVM's output must not mix with the answers.
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    builder = importlib.import_module("pyspark.sql").SparkSession.builder
    with builder.config(map=json.loads(sys.argv[1])).getOrCreate() as session:
        for line in sys.stdin:
            try:
                answer: object = {"rows": [row.asDict() for row in session.sql(json.loads(line)).collect()]}
            except Exception as error:
                answer = {"error": str(error)[:3000]}
            print(json.dumps(answer, default=str), file=answers, flush=True)


if __name__ == "__main__":
    main()
