# These rules expect a scrape job named "repram" that covers one cluster whose nodes all accept inbound connections.
# Each runbook is a path in the repram-node package.
groups:
  - name: repram
    rules:
      # If all nodes leave DNS, their series end, and every other alert resolves.
      - alert: RepramClusterDown
        expr: absent(up{job="repram"} == 1)
        for: 1m
        labels: { severity: critical, job: repram }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-node-is-down
          summary: "Prometheus reaches no node"
          description: >-
            Run `repram-node status`. If no node answers, start the nodes together. If they are running, open the targets
            page of Prometheus, and check the job's name, the DNS name with its namespace, TLS and the token.

      - alert: RepramNodeDown
        expr: up{job="repram"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-node-is-down
          summary: "{{ $labels.instance }} is not responding"
          description: >-
            The other nodes have its values, and writes continue as long as a majority is up. Check its log and exit
            code, then restart it. If it is permanently gone, remove it with `repram-node nodes rm ID --yes`. Don't stop
            any other node in the meantime.

      # A lost machine often disappears from DNS too. Prometheus then drops the target, so RepramNodeDown can't fire.
      - alert: RepramNodeGone
        expr: max by (job) (repram_peers_dead{job="repram"}) > sum by (job) (1 - up{job="repram"})
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-node-is-down
          summary: "{{ $value }} nodes are dead, and Prometheus has stopped scraping at least one of them"
          description: >-
            A dead node may still count toward the quorum size, so one more failure may break the quorum. List them with
            `repram-node nodes ls`. Restart them, or remove any that are permanently gone with `repram-node nodes rm ID
            --yes`.

      # A restart can fit between two scrapes, so `up` may miss it. Nodes therefore count only after two minutes.
      - alert: RepramMembersMissing
        expr: >-
          repram_peers_active{job="repram"} + 1 < on (job) group_left ()
          sum by (job) (up{job="repram"} unless time() - process_start_time_seconds{job="repram"} < 120)
        for: 1m
        labels: { severity: critical }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-node-wont-join
          summary: "{{ $labels.instance }} sees only {{ $value }} nodes including itself, but more are up"
          description: >-
            Some running nodes cannot reach each other, so parts of the cluster are accepting writes separately. Compare
            /v1/topology across the nodes, and check /readyz?verbose on this node for the reason. Look for a wrong
            --address, a firewall, or a mismatched secret or cluster name. Once the nodes reconnect, they sync
            automatically and the newer write wins.

      - alert: RepramWritesWithoutQuorum
        expr: >-
          sum by (job) (rate(repram_writes_total{job="repram", outcome="pending"}[5m]))
          / sum by (job) (rate(repram_writes_total{job="repram"}[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          runbook: docs/operate/troubleshooting.md#writes-return-202
          summary: "{{ $value | humanizePercentage }} of writes return 202 (no quorum)"
          description: >-
            Too few nodes acknowledge writes in time, so a single node failure could lose new writes. Restart nodes that
            are down. Remove any that are permanently gone, because they may still count toward the quorum size. If all
            nodes are up, look for a node that is stalling.

      - alert: RepramWritesRefused
        expr: >-
          sum by (job, instance, outcome) (rate(repram_calls_total{job="repram", outcome="full"}[5m])) > 0
          or sum by (job, instance, outcome) (rate(repram_writes_total{job="repram", outcome=~"full|overloaded"}[5m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          runbook: docs/operate/troubleshooting.md#writes-return-507
          summary: "{{ $labels.instance }} is rejecting writes: {{ $labels.outcome }}"
          description: >-
            "full" means storage has reached its cap. Give every node more memory and raise --max-storage-mb if you set
            it, or write less, or use shorter TTLs. Adding nodes doesn't help, because every node stores all the data.
            "overloaded" means too many writes are waiting for a quorum. Look for nodes that are down or stalling.
            `repram-node du` shows what fills the storage.

      # `for` exceeds the window, so the failures of one restart don't fire the alert.
      - alert: RepramCallsFail
        expr: >-
          sum by (job, call) (rate(repram_calls_total{job="repram", outcome=~"unavailable|unknown|error"}[5m]))
          / sum by (job, call) (rate(repram_calls_total{job="repram"}[5m])) > 0.05
        for: 7m
        labels: { severity: critical }
        annotations:
          runbook: docs/operate/troubleshooting.md#calls-return-503
          summary: "{{ $value | humanizePercentage }} of {{ $labels.call }} calls fail"
          description: >-
            Locks, counters and queues need a majority of the voters. Run `repram-node status` to see what is wrong. If
            the cluster is healthy, look for an overloaded node, and for internal errors in the logs.

      # Every node has a copy of each queue, so the queue alerts use max. A cut-off node reports no queues.
      - alert: RepramQueueBacklog
        expr: max by (job, queue) (repram_queue_oldest_age_seconds{job="repram"}) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#queues-back-up
          summary: "the oldest waiting task in queue {{ $labels.queue }} is {{ $value | humanizeDuration }} old"
          description: >-
            Workers are missing or too slow. Start more before the tasks expire. The age includes a task's delay, so
            raise this limit for busy queues with long delays.

      - alert: RepramTasksSetAside
        expr: max by (job, queue) (repram_queue_tasks{job="repram", state="set_aside"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#queues-back-up
          summary: "{{ $value }} tasks in queue {{ $labels.queue }} are set aside"
          description: >-
            These tasks have no attempts left, or no time for another. Check the workers' logs, and list the tasks at
            /v1/queues/NAME/set-aside. Fix the cause, and restore the tasks before they expire.

      - alert: RepramTasksExpired
        expr: max by (job) (increase(repram_queue_tasks_expired_total{job="repram"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#queues-back-up
          summary: "tasks expired before they were done"
          description: >-
            The tasks are gone, so add them again if you need them. Look for a queue with a backlog or with tasks that
            are set aside. Start more workers, or give tasks a longer TTL.

      - alert: RepramStorageNearlyFull
        expr: repram_store_bytes{job="repram"} / repram_store_max_bytes{job="repram"} > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#writes-return-507
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its storage"
          description: >-
            Once storage is full, the node rejects writes with 507. Give every node more memory and raise
            --max-storage-mb if you set it, or write less, or use shorter TTLs. `repram-node du` shows what fills it.

      - alert: RepramReplicaBehind
        expr: >-
          (repram_repair_equal_age_seconds{job="repram"} > 60 or repram_repair_equal_age_seconds{job="repram"} < 0)
          and repram_quorum_basis{job="repram"} > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#nodes-have-different-data
          summary: "{{ $labels.instance }} has not been in sync with any other replica for several minutes"
          description: >-
            Reads from this node may miss values. Check the "data" line of /readyz?verbose. If it shows progress, wait,
            or raise --repair-bandwidth if you have set it. Otherwise look for unresponsive members, and check whether
            this node has a lower storage cap than the others.

      - alert: RepramManagersMissing
        expr: count by (job) (repram_group_managers{job="repram"} < repram_group_size{job="repram"})
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-node-is-down
          summary: "a manager group is missing managers and has not recovered"
          description: >-
            Missing managers are normally restarted within minutes. Run `repram-node group plan` against a remaining
            manager to see what it is waiting for and why the last start failed. If the group is paused, run
            `repram-node group resume`.

      - alert: RepramCertificateExpires
        expr: >-
          repram_tls_certificate_expires_unix_seconds{job="repram"} - time()
          and repram_tls_certificate_renew_by_unix_seconds{job="repram"} < time()
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-certificate-or-root-list-expires
          summary: "the TLS certificate of {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}"
          description: >-
            Other nodes will reject the certificate once it expires. Replace the certificate and key files; the node
            reloads them within 10 s without a restart. If you have already replaced them, check the node's log to see
            why it cannot use them. `repram-node status` says whether the CA is due. If so, first add a new CA to every
            node.

      # Both gauges are 0 without a list. `for` gives the node time to fetch a list that is already published.
      - alert: RepramRootListExpires
        expr: >-
          min by (job) (
          repram_omega_list_expires_unix_seconds{job="repram"} - time()
          and (repram_omega_list_renew_by_unix_seconds{job="repram"} > 0) < time()
          ) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-certificate-or-root-list-expires
          summary: "the root list expires in {{ $value | humanizeDuration }}"
          description: >-
            Sign and publish a new list. If you already have, `repram-node status` names the nodes that lack it, and
            `repram-node omega show` says why a node cannot fetch it.

      - alert: RepramRootListExpired
        expr: >-
          count by (job) (
          (repram_omega_list_expires_unix_seconds{job="repram"} > 0) <= time()
          and repram_omega_list_needed{job="repram"} == 1
          )
        labels: { severity: critical }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-certificate-or-root-list-expires
          summary: "the root list has expired on {{ $value }} nodes"
          description: >-
            Running nodes keep working, but no node can join through the list, and a restarted node may stay down. Sign
            and publish a new list before you restart any node.

      - alert: RepramRootListExpired
        expr: >-
          count by (job) (
          (repram_omega_list_expires_unix_seconds{job="repram"} > 0) <= time()
          and repram_omega_list_needed{job="repram"} == 0
          )
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-certificate-or-root-list-expires
          summary: "the root list has expired on {{ $value }} nodes that don't need it"
          description: >-
            These nodes can restart, because they have other seeds. A node that has only the list cannot join. Sign and
            publish a new list.

      - alert: RepramReloadRejected
        expr: repram_reload_rejected{job="repram"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-changed-file-has-no-effect
          summary: "{{ $labels.instance }} cannot reload its {{ $labels.file }} file"
          description: >-
            The node ignores every change in the file, so a deleted token or CA still works. Run `repram-node status`
            for the reason. Fix the file before any restart: a node does not start with an invalid token or TLS file.

      # The damage may last, so this fires until the node restarts.
      - alert: RepramAssertionFailed
        expr: repram_assertion_failures_total{job="repram"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          runbook: docs/operate/troubleshooting.md#an-assertion-failed
          summary: "{{ $labels.instance }} has found a bug in itself"
          description: >-
            The node refused a step that would have broken one of its rules. Save its log, restart it when
            `repram-node next` allows that, and report the bug.

      # The histogram has a sample for every second. `for` exceeds the window, so a single stall doesn't fire the alert.
      - alert: RepramNodeStalls
        expr: histogram_quantile(0.99, rate(repram_event_loop_lag_seconds_bucket{job="repram"}[10m])) > 0.25
        for: 12m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#calls-are-slow
          summary: "{{ $labels.instance }} keeps stalling for {{ $value | humanizeDuration }} or more"
          description: >-
            If stalls approach the ping timeout (500 ms by default), the node looks dead to its peers. Check for a CPU
            limit, swapping, a noisy neighbour, or memory usage near the limit.

      - alert: RepramTransfersStalled
        expr: repram_peers_stalled{job="repram"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#nodes-have-different-data
          summary: "{{ $labels.instance }} reaches a peer, but values do not get through"
          description: >-
            Small messages pass while repair or forwarding keeps timing out, so replicas may differ. /v1/status names the
            peers and the likely cause: an overloaded node, or a path that drops large packets (MTU).

      - alert: RepramClaimsBlocked
        expr: repram_claims_blocked_seconds{job="repram"} > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          runbook: docs/operate/troubleshooting.md#calls-return-503
          summary: "{{ $labels.instance }} grants no locks for another {{ $value | humanizeDuration }}"
          description: >-
            Most voters have restarted or were removed, so locks, conditional writes and deletes wait until the old
            locks have expired. If nobody holds a lock from before, "repram-node begin" ends the wait. Otherwise it
            may grant a lock twice.

      - alert: RepramKeysBlocked
        expr: repram_claims_blocked_keys{job="repram"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#calls-return-503
          summary: "{{ $labels.instance }} allows no conditional writes on {{ $value }} keys"
          description: >-
            These keys had long-lived conditional values when most voters restarted, and stay blocked until those would
            have expired. "repram-node status" says when. If nobody relies on those values, "repram-node begin" ends
            the wait. Otherwise it may grant a lock twice.

      - alert: RepramSignatureFailures
        expr: rate(repram_signature_failures_total{job="repram"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          runbook: docs/operate/troubleshooting.md#a-node-wont-join
          summary: "{{ $labels.instance }} is rejecting messages that are not signed with its secret"
          description: >-
            Either a node has a wrong or missing secret, or an outsider can reach the port. A rejected node reports this
            in /readyz?verbose. If you are rotating the secret, a node was skipped: go back one round.
