# Alert rules for Prometheus: list this file under rule_files in prometheus.yml.
# Each cluster is judged by itself. Servers belong to one cluster if they have the same labels job, namespace and
# cluster; any of these may be missing.
groups:
  - name: rayft
    rules:
      - alert: RayftHasNoLeader
        expr: |
          group by (job, namespace, cluster) (last_over_time(rayft_server_up[1d]))
            unless group by (job, namespace, cluster) (rayft_leader == 1)
            or absent(last_over_time(rayft_server_up[1d]))
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: No server leads, so nothing can be written.
          description: A majority of the servers must be up. See rayft status.
      # The warning fires at the first evaluation, so an election or CREATE GROUP can cause it, too.
      - alert: RayftGroupHasNoLeader
        expr: max by (job, namespace, cluster, rayft_group) (rayft_group_has_leader) == 0
        labels: { severity: warning }
        annotations:
          summary: No server leads group {{ $labels.rayft_group }} at the moment.
      - alert: RayftGroupHasNoLeader
        expr: max by (job, namespace, cluster, rayft_group) (rayft_group_has_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: No server leads group {{ $labels.rayft_group }}, so its databases cannot be written.
      - alert: RayftServerDown
        expr: rayft_member_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.server }} does not answer the leader.
      - alert: RayftServerHung
        expr: max by (job, namespace, cluster, rayft_group, server) (rayft_member_hung) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Server {{ $labels.server }} answers, but stores nothing or has a blocked network, so it counts for no majority.
          description: rayft status has the cause and the remedy. Stop no other server meanwhile.
      - alert: RayftServerSlow
        expr: max by (job, namespace, cluster, rayft_group, server, cause) (rayft_member_unhealthy{cause=~"slow_.*"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.server }} is slow ({{ $labels.cause }}).
          description: rayft status has the measured time and the remedy.
      - alert: RayftCannotLoseAnotherServer
        # Only voters that are not hung count. Two servers may report the members for a moment, when the leader changes.
        expr: |
          count by (job, namespace, cluster, rayft_group) (
            group by (job, namespace, cluster, rayft_group, server) (
              rayft_member_up == 1 and rayft_member_voter == 1 unless rayft_member_hung == 1
            )
          ) <= floor((
            count by (job, namespace, cluster, rayft_group) (group by (job, namespace, cluster, rayft_group, server) (rayft_member_voter == 1)) > 2
          ) / 2) + 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: If one more server is lost, nothing can be written.
      - alert: RayftServerFallsBehind
        expr: rayft_member_lag > 10000 and deriv(rayft_member_lag[5m]) >= 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.server }} lacks {{ $value }} log entries, and is not catching up.
      - alert: RayftServerAiling
        expr: rayft_server_ailing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.server }} has no good copy of the graph, and has been fetching one for 5 minutes.
      - alert: RayftRefusesWrites
        expr: rayft_writes_refused == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The leader refuses writes, because memory or disks are nearly full. See rayft status.
      - alert: RayftStandbyIsBehind
        expr: min by (job, namespace, cluster) (rayft_standby_healthy) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: This standby lacks data of its source, so a take-over would lose it.
          description: rayft status names the databases, and says whether rayft follow runs.
      - alert: RayftJobIsNotWorking
        # A standby has the alert above. The maximum ignores a server that is behind with its log.
        expr: max by (job, namespace, cluster, kind, id) (rayft_job_healthy{kind!="standby"}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The job {{ $labels.id }} has stopped, fails, or is late.
          description: rayft jobs has its name and its last error. rayft jobs --forget {{ $labels.id }} removes it.
      - alert: RayftRowsAreSetAside
        expr: max by (job, namespace, cluster, id) (rayft_job_set_aside) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The subscriber {{ $labels.id }} has {{ $value }} dead letters, which are rows, references or tables that the graph lacks.
          description: The subscriber's own output names them.
      - alert: RayftWorkIsStuck
        expr: max by (job, namespace, cluster) (rayft_stuck) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A trigger waits, fails or refuses writes, or expired data cannot be deleted.
          description: rayft status names the database and the cause.
      - alert: RayftCertificateExpires
        # A certificate is expiring in the last eighth of its life, and for 30 days at most.
        expr: max by (job, namespace, cluster, server, certificate) (rayft_certificate_expiring) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The {{ $labels.certificate }} certificate of server {{ $labels.server }} expires soon, or has expired.
          description: rayft status has the date and the remedy.
      - alert: RayftSecretsNeedAttention
        # Expiring certificates have the alert above.
        expr: rayft_secret_problems > 0 unless ignoring (certificate) rayft_certificate_expiring == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.server }} may not come back from a restart, because of its certificates or its token.
          description: rayft status has the cause and the remedy.
      - alert: RayftMemoryFillsUp
        expr: rayft_data_memory_bytes / rayft_memory_limit_bytes > 0.6
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The data of server {{ $labels.server }} takes {{ $value | humanizePercentage }} of its memory limit.
          description: Large writes are refused from 70% on. Delete data, or raise --memory_limit.
      - alert: RayftStopsQueriesForMemory
        expr: increase(rayft_transactions_stopped_for_memory_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.server }} has stopped queries, because together they needed too much memory.
      - alert: RayftServerIsOverloaded
        expr: rayft_overloaded_seconds > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.server }} gets more work than it can do.
          description: rayft status names the database and the statement that take the most time.
      - alert: RayftQueriesWait
        expr: rayft_waiting_queries > 10 or rayft_waiting_writes > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Queries wait on server {{ $labels.server }}. SHOW TRANSACTIONS shows those that run.
      - alert: RayftManyElections
        expr: |
          max by (job, namespace, cluster, rayft_group) (rayft_term)
            - max by (job, namespace, cluster, rayft_group) (min_over_time(rayft_term[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: More than 5 elections in 15 minutes. See whether hosts are overloaded, or their network loses packets.
      - alert: RayftErrors
        expr: sum by (job, namespace, cluster) (rate(rayft_bolt_request_seconds_count{outcome="DatabaseError"}[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Requests fail by errors of the database itself. See server.log in the data directories.
      - alert: RayftRequestsTimeOut
        # More than 1 % of the statements. A timeout is no DatabaseError, so the alert above misses it.
        expr: |
          sum by (job, namespace, cluster) (rate(rayft_bolt_request_seconds_count{outcome="TimedOut"}[5m]))
            > 0.01 * sum by (job, namespace, cluster) (rate(rayft_bolt_request_seconds_count{request="Run"}[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 1 % of the statements exceed their timeout.
          description: log/query.log in the data directories names the statements. See also rayft status.
      - alert: RayftRequestsAreSlow
        # Set the seconds to what your application can wait. A few long statements on an idle cluster do not count.
        expr: |
          histogram_quantile(0.99, sum by (job, namespace, cluster, le) (
            rate(rayft_bolt_request_seconds_bucket{request=~"Run|Pull|Commit"}[5m])
          )) > 1
            and sum by (job, namespace, cluster) (rate(rayft_bolt_request_seconds_count{request=~"Run|Pull|Commit"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The slowest 1 % of the requests take {{ $value | humanizeDuration }} or more.
          description: SHOW TRANSACTIONS shows the statements that run, and log/query.log the slow ones.
