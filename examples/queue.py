# A worker for the queue in queue.mjs. If it dies, another worker takes over its task.
import sys
import time
from pathlib import Path

# Use the client from this repository. Your own program doesn't need this line.
sys.path[0] = str(Path(__file__).resolve().parents[1] / "clients" / "python")

from repram import connect  # noqa: E402

repram = connect()
while keys := list(repram.keys("queue/")):
    for key in keys:
        with repram.try_claim(f"claims/{key}", ttl="5s") as held:
            # Another worker may have finished the task since we listed it.
            if held and (task := repram.get(key, quorum=True)) is not None:
                print("done", task, flush=True)
                repram.delete(key)
    time.sleep(0.2)
