# A worker for the queue in queue.mjs. If it dies or a task raises, the task runs again.
import sys
import threading
import time
from pathlib import Path

# Use the client from this repository. Your own program doesn't need this line.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "clients" / "python")

from repram import connect  # noqa: E402

jobs = connect().queue("jobs", lease="5s")
for text in sys.argv[1:]:
    jobs.add(text)


def run(task):
    print("started", task.text(), flush=True)
    time.sleep(0.2)
    print("done", task.text(), flush=True)
    return task.text().upper()  # The result, if the task was added with a result_ttl.


# A real worker would stop on SIGTERM. This one stops when no work is left.
def stop_when_empty():
    try:
        while (stats := jobs.stats()).waiting + stats.running + stats.delayed > 0:
            time.sleep(0.2)
    finally:
        stop.set()


stop = threading.Event()
threading.Thread(target=stop_when_empty, daemon=True).start()
jobs.work(run, stop=stop)
