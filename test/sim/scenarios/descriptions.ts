import { ONE_KIND_OF_FAILURE, oneFailure } from './one-failure/one-failure.js';
import { SLOW_NODES } from './slow/slow.js';

interface Description {
  readonly scenarios: readonly string[];
  readonly text: string;
}

/** What `--list --scenario S` prints below the summary. */
export const DESCRIPTIONS: readonly Description[] = [
  {
    scenarios: ['mixed', 'rough'],
    text: `
Faults include lost, duplicated, delayed and corrupted messages, and partial, one-way and flapping partitions. Nodes
crash, stall, and return with another id, address or clock.

After the faults stop, all nodes must list each other within 60 s, and every attached node needs a parent within 75
s. Replicas must become equal, and traffic must return to idle.

The order of upstream nodes' writes isn't checked, because they have no version. A replica may lack a value only if
that value doesn't fit into its storage.
`,
  },
  {
    scenarios: ['lost-machines'],
    text: `
Every random scenario except "programs", "minority", "lock-races", "unequal", "addresses", "lying-volunteer" and
"one-failure" ends with this check-up by an operator who knows only what "status" says, and restarts no dead node.
Every 10 s:

1. Up to three nodes that say "healthy" must each serve a write with 201, a quorum read, a claim, an increment, an
   "add" and a "take", at the first attempt.
2. The operator follows the advice of one other node, such as a removal, "begin" or more storage.

All nodes must be healthy within five minutes. A quarter of the seeds then lose any number of members for good,
short of all. Up to two new nodes join, a survivor may restart, and the check-up runs again.

"status" isn't checked while faults are active, because nodes need time to notice them.
`,
  },
  {
    scenarios: ['jobs'],
    text: `
Each call counts at most once, no task has two leases, and every confirmed task is done or set aside. In half of the
seeds, most or all voters then stop or crash at once. Only then may a counter go back, or a task be lost or repeat.
Calls must work within 5 s of readiness after a graceful restart with data directories, and otherwise within 65 s.
`,
  },
  {
    scenarios: ['programs', 'minority'],
    text: `
Three programs use the real JavaScript client and its three stores, through the real routes for HTTP and sessions.
The cluster has three or five nodes, and sometimes an attached node. Clients have one or several URLs, often start
afresh, and may have a wrong clock. Their links delay, drop, reset and deliver late. Nodes freeze, stall, crash and
get cut off.

In the first half of a run, clients have three URLs or more, and one node fails at a time. No call may throw then,
and the stores count each hit once. In the second half, faults overlap.

"minority" always has an attached node, which may be one program's only URL. Its second half drops the packets of as
many members as may fail, and no call may throw then either.

The results for each value, claim, counter, task id and session must fit one sequential order. No attempt of a call
may take effect after the call has returned a result. The model allows this much:

- A call that throws, a "put" without a quorum, or a "release" whose requests all fail may take effect later, or
  never.
- "put", "clear" and the stores' changes may take effect several times before they return, if they last 100 ms.
- A quorum read may see a "put" that has no quorum yet, and later miss it.
- "take" may miss a waiting task. If it lasts 100 ms, it may also lease a task that no worker gets.
- A "claim" that waits may end without a key that is free.

Expiry, renewals, "work", "watch", listings and large values aren't covered.
`,
  },
  {
    scenarios: ['lock-races'],
    text: `
On three to five voters, a claim, a put and a read start on each key within 12 ms. One voter fails in the middle of
those races, and a second put follows. After that voter has returned, another one is cut off, and every key is read.

A holder must keep its lock, a confirmed put must last, and no read may see a refused put. No key may be blocked.
`,
  },
  {
    scenarios: ['unequal'],
    text: `
Three to seven members, and sometimes a transient, form a private cluster or an open network with three roots. Two
members have the defaults. For each other node, the seed chooses any of these:

- A storage cap of 10 to 60 kB, which other clients' values then fill.
- A --max-ttl of 10 to 60 s, while values live for ten minutes or more.
- The previous release's protocol version. The node still runs today's code. Only the upgrade drill runs the code of
  that release.
- An outdated root list, or one that the node's owner has signed. Both call the node a root.
- An advertised address that leads nowhere, or to another node.

Members then idle, crash, stop or get cut off, and volunteers vanish. A majority that can be dialled always stays,
with at least one ordinary member. Meanwhile, a program on each node uses the JavaScript client. The run goes on to
its end, and reports the first of these checks that fails:

1. The results fit one sequential order, as in "programs".
2. If most deciding nodes run, have room and can be dialled, every kind of call works on each ordinary node within
   60 s.
3. No plain read says that a confirmed value is absent. A node may answer with an error instead.
`,
  },
  {
    scenarios: [oneFailure, ...ONE_KIND_OF_FAILURE].map(({ name }) => name),
    text: `
Three or five members, a laptop, a cache and a sleeper have data directories and default settings. Only their storage
caps are small, so the members purge about twice a minute. One node fails at a time, and all recover in between. It:

- crashes or loses power, and restarts with its disk or an empty one;
- restarts with an empty disk behind a firewall that refuses connections;
- freezes;
- has no room for values, or can't write to its disk;
- is cut off by a firewall that drops packets or refuses connections; or
- misses a deletion, is online for 5 to 10 s, and goes offline again. This hits only the laptop and the cache.

"one-failure" has each kind once, in random order. One failure of a member lasts over three minutes, two failures last
about a minute, and the others up to 20 s. Meanwhile the sleeper goes offline, writes, sleeps and returns.
"one-failure-KIND" repeats one kind on members, the laptop and the cache. Its sleeper stays awake in odd seeds.

A program on each node, including the failed one, uses the JavaScript client. So do programs with several URLs. Just
before a node stops or is cut off, it sends two writes and gets no answer. The others then delete those keys.

Checks:
- A quorum read finds the last confirmed write or delete, or a later write that wasn't confirmed. A plain read or a
  listing may be stale, but not older than its node's last recovery.
- A node's offline edit arrives if nobody else touches the key. So does a new key, if the node knew that it was alone.
- A client's delete outranks that client's earlier writes that got 202.
- A laptop that has been online since a deletion neither serves nor lists the value offline.
- A listing that lacks a key throws or warns.
- No lock has two holders, and fencing numbers rise. A counter and a contested value fit one sequential order.
- Every confirmed task is finished, and never runs again.
- Only the failed node answers 507, or a laptop while a member is full. With several URLs, no call throws.

Exceptions:
- A node writes a key offline while it has no value for that key, and the write reaches nobody. To that node the key
  is new, so the write may take effect after the others' later deletion. Such deletions are counted.
- A node that has restarted behind a firewall may miss keys in plain reads and listings.

The run goes on after a broken promise, and reports them all at the end, joined by " + ". To see when they broke, add
--events faults.
`,
  },
  {
    scenarios: ['addresses'],
    text: `
Three to seven nodes run on plain machines, behind a Vagrant NAT interface, or behind 1:1 NAT. Some have --address
or the previous protocol version. They can always find each other: a seed, a member or the roots keep their addresses,
or the seed is a DNS name or a floating address. Clients write, read and compete for a lock during two to five of
these events:

- Machines get new addresses, swap them, or rotate them among three.
- Machines lose their addresses, and return with the same or others.
- The floating address moves.
- All machines lose power, and their nodes start before the network.
- A laptop roams between dialable networks and networks without inbound connections.

Checks:
- Within three minutes, all nodes are ready, and the members have one cluster id and one voter list. Exception:
  Nodes without data directories get "begin" after a power cut, if half or more of their seeds are gone.
- Every dialable node is a member and a voter, and the others reach it at its advertised address. Exception:
  Volunteers don't vote. A laptop that has lost its membership twice may stay attached.
- No lock has two holders, and no quorum read misses a confirmed write. Exception: After a power cut without data
  directories, until the nodes are one cluster again.
- In the end, every node serves every kind of call and holds every confirmed value. Exception: Values from before a
  power cut.
- An explicit address never changes, and a node loses its membership at ever longer intervals.
`,
  },
  {
    scenarios: ['open-network', 'open-network-day'],
    text: `
Three to five roots, up to six volunteers and two transients find each other through a signed root list. The owner
only starts and stops roots, and publishes lists. These incidents follow each other in random order:

- Volunteers and transients vanish in a group.
- Some, most or all roots restart.
- A minority of the roots is cut off with some volunteers.
- The owner changes the roots, and stops the old roots either when their list expires or within a minute.
- Some, most or all roots die, and a newer list drops them.
- DNS replays the list from before a root that is down.

Checks:
- Every write through a ready node gets 201. Exception: A node that lost most roots gets three minutes once it can
  reach them, and so do all nodes after a hasty change of roots. A transient gets 75 s to find another parent.
- No lock has two holders. But if all roots are down, the next root starts only after the locks have expired.
- No root of the newest list is removed.
- Within four minutes after an incident, all nodes are healthy and serve every kind of call.

"open-network" has each incident once, in half a simulated hour. "open-network-day" takes about 7 real minutes, so
give it --run-timeout 3600.
`,
  },
  {
    scenarios: ['lying-volunteer'],
    text: `
Three or five roots run with one to four honest volunteers, or ten in every sixth seed. A volunteer may have
--max-ttl 10m, a clock that is a day off, or the previous protocol version. Some seeds add a transient or an upstream
node. Clients write, read, lock and count, while a minority of the roots crashes or stops, and restarts.

One more volunteer sends 20 lies a second, and 150 more to a root that has just started. It sends every kind of
message, update, replica request and tree frame, with no pass, an invented pass, or a pass that it has received. The
seed chooses its tricks, such as other nodes' names, times from the future, shortened copies of other people's
values, and false responses. A new kind of message needs an entry in test/sim/scenarios/liar/lies.ts.

Checks:
- Roots stay ready, only roots vote, and the era stays. Limit: A restarted root gets 60 s to become a voter.
- No root has a running root as dead, left or removed. Limit: The roots get 60 s to notice a dead root.
- The roots' cluster time and the fencing numbers stay near the true time. Limit: Cluster time may gain 0.5 s per
  root process, and 1 ms a second per root. Fencing numbers may be 10 s further off.
- Every copy on a root has its value and its TTL, and in the end every root has every confirmed value. Limit: A copy
  may expire 10 s early.
- Every write gets 201, and most roots hold it by then.
- Locks, counters and quorum reads work, and no lock has two holders. Limit: A call may be retried for 30 s.

The liar never acts as a parent, and overwrites only its own keys.

To see every lie, add --events all --node liar.
`,
  },
  {
    scenarios: ['anything'],
    text: `
The seed chooses the number of nodes, whether they have data directories, which kinds of fault are on, and how often
they happen. Nodes use the defaults, except that TTLs may be as short as a second and added nodes copy slowly.
Clients make plain writes, conditional writes and quorum reads through random nodes. A run has three phases:

1. For 15 to 50 s, faults start and end at random, and overlap freely. They include crashes, graceful stops, power
   cuts, new and reused addresses, pauses, partitions of every kind, full disks and clock jumps. Some stops and
   crashes hit a step of a list change: promise, accept, adoption or learning. An operator adds, stops, replaces and
   removes nodes, stops all nodes, runs "begin", and merges two clusters.
2. A majority of the last voters is repaired, and the other nodes stay broken. If a running voter hasn't learned
   yet, a majority of the previous voters is repaired too. Each repaired node must serve a PUT and a quorum read
   within 60 s, and conditional writes on unused keys within 131 s. After 20 s, the operator also repairs the seeds
   of a node that remembers no list. A replaced machine returns only if there is no majority without it. Both are
   counted.
3. Everything is repaired, and clusters with different seeds are merged. All nodes must get the same list and serve
   every kind of call. Dead voters must then give way to live nodes within 30 s.

Most large clusters and a tenth of the others have 2, 3 or 9 zones, for all nodes or for about half of them.

About 5 % of the seeds start with 8 to 15 nodes. About 4 % have a freeze or partition of 40 to 85 s, and a longer
first phase. A fifth of the seeds replace the first two phases with one incident in a healthy cluster:

- A node stops, a minority crashes, and the node returns. Check: The running nodes serve.
- All nodes get SIGTERM within 2 s. Check: Any majority can restart and serve.
- The cluster doubles, and the old machines are switched off 10 s apart. Check: The new machines serve.
- The cluster scales to zero, and returns with swapped addresses and its last voter late. Check: All nodes serve.
- All nodes lose power, and one data directory is restored from an older copy. Check: All nodes serve.
- Four voters are cut off from the other five or six nodes, and freeze or restart. Check: The four serve.
- Up to three voters of a large enclave crash or freeze. Check: Live nodes take their seats within 30 s.

Unused keys may wait for the list's longest TTL only in these cases, which are counted:

- The nodes have no data directories, or one was restored.
- An operator ran "begin", or forced a removal without a majority.
- A voter crashed or had a full disk before it had learned under a new list. This excuse ends once all voters can
  vote.

At the end, every key must be linearizable, no lock may have two holders, and fencing numbers must increase. The
checker accepts only these excuses, and counts one only if the key fails without it:

- "memory": A process that held the write exited without handing it over. Before it was replaced, a majority of the
  list was down, cut off or catching up. Calls may miss that write until the key is written again, and the write may
  reappear. Never a second holder or a lower fencing number.
- "no-data-dir": A node without a data directory started while it reached no seed that knew a list, or all such
  nodes of a cluster were down at once. Calls under its new list may conflict with writes under the old list.
- "forced": A node ran "begin", or a forced removal without a majority. Calls on its side may conflict with writes
  on the other side.
- "merge": Two clusters used the key before they had the same list and its voters knew of the other list. A new node
  that reaches no seed counts as a cluster. A node that merges without its majority counts as part of the other
  cluster. Calls may conflict with the other cluster's writes from before the merge.
- skipped reads: A PUT got 202, got no answer, or was still running. Reads may see the value and later miss it.

A conflict between two sides ends with the key's first write after all nodes have the same list. The scenario checks
only the oracle's invariants that hold for any number of clusters.
`,
  },
  {
    scenarios: ['anything', 'jobs', 'claims-moves', 'claims-halves', 'claims-quiet', 'claims-busy'],
    text: `
The seed also chooses the load. In short bursts, clients keep one node busy, so that it batches, delays and queues
its work. Some bursts have large values, which fill the small stores that some seeds of "claims-halves" have.
`,
  },
  {
    scenarios: SLOW_NODES.map(({ name }) => name),
    text: `
Odd seeds have three nodes, and even seeds five. Nodes have data directories and use the defaults, except that TTLs
may be as short as a second. Each node has one program with the JavaScript client. With seeds 1, 2, 5, 6 and so on,
the slow node is the first voter. Otherwise it is any voter.

- One slow node: From 5 s after the change, the others' median for each kind of call is at most twice the healthy
  median, plus 10 ms. Both medians are those of the program that waits longest.
- One slow node, or regions: No timed call throws. After 5 s, a queue changes its coordinator at most twice.
- Regions: Each program's p90 on a shared counter is at most ten of the longest round trips, plus 100 ms. No program
  gets a lock more than twice as often as another.
- Distance: "status" says healthy, and "next" agrees to a restart.
- Bursts, or a hung disk: After 20 s, "status" on the other nodes says degraded, and names the node.
- A hung disk on one of three nodes: After 20 s, "next" refuses a restart.
- A copy: It takes at most twice the time that a line of 5 MiB/s and the CPU need, plus four round trips. The node
  answers /livez within 500 ms. Only storing a copied value costs CPU time.

Except in "slow-disk-idle", further calls go through all nodes, including the slow one. They may throw, but the oracle
and the sequential model check their results. A safety violation ends the run at once. The promises above are reported
at the end, joined by " + ". The scenarios that end in "-control" have no slow node, and must always pass.
`,
  },
  {
    scenarios: ['lost-zones-12', 'lost-zones-30'],
    text: `
The nodes lose each of three zones twice: by a crash or power cut, and by a partition. Every other node must serve a
write, a lock and a quorum read within 5 s. Confirmed values and held locks must survive, and every key must be
linearizable. When the zone returns, the voters must spread as 3, 2 and 2 within 60 s.
`,
  },
];
