# Alerts for weave. List this file under rule_files in prometheus.yml. The name of the job that scrapes the daemons must contain "weave".
#
# critical: containers cannot start or cannot talk. warning: the network works, but is slower or weaker than it should be.
groups:
  - name: weave
    rules:
      - alert: WeaveDown
        expr: up{job=~".*weave.*"} == 0 unless on (job, instance) last_over_time(weave_ephemeral[1d]) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The daemon on {{ $labels.instance }} does not answer."
          remedy: "Run 'weave status' and 'weave log' there. If it runs, check --status-addr and the firewall."

      - alert: WeaveIsolated
        expr: weave_peers == 1 and weave_failing_connections > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches none of its peers."
          remedy: "Run 'weave check' there. It tests ports, passwords and the firewall."

      - alert: WeaveNoPath
        expr: weave_paths{kind="none"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows peers to which it cannot send frames."
          remedy: "'weave status connections' there gives the reason. 'weave check' tests the ports."

      - alert: WeaveDiskFault
        expr: weave_disk_fault == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot save its state, so new containers cannot join."
          remedy: "'weave status' there names the fault. Free space or repair the disk; the daemon then continues."

      - alert: WeaveAddressUsedTwice
        expr: weave_ipam_duplicates > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows of an IP or MAC address that is used twice."
          remedy: "'weave ipam check' there names both, and the one that needs a new address."

      - alert: WeaveAddressRequestsWait
        expr: weave_ipam_pending_allocates + weave_ipam_pending_claims > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Containers on {{ $labels.instance }} wait for addresses."
          remedy: "'weave ipam check' there says what they wait for. Start the missing hosts, or remove dead ones with 'weave remove'."

      - alert: WeaveServiceDown
        expr: max without (target, address) (weave_service_target_up) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No target of the service {{ $labels.service }} on {{ $labels.instance }} answers."
          remedy: "'weave service list' there shows the targets. Start one, or remove the service."

      - alert: WeaveConnectionFails
        expr: weave_failing_connections > 0 and weave_peers > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps dialling an address without success."
          remedy: "'weave status connections' there gives the reason. If the host is gone for good, run 'weave remove'."

      - alert: WeaveConnectionsFlap
        expr: increase(weave_connection_terminations_total[15m]) > 3 * weave_peers
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The connections of {{ $labels.instance }} keep breaking."
          remedy: "'weave log' there says why. Look for an overloaded link, or a firewall that ends idle connections."

      - alert: WeaveSlowPath
        expr: sum without (kind) (weave_paths{kind=~"relayed|tcp"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches peers through a relay or inside TCP."
          remedy: "'weave top links' gives the reason. Open weave's UDP port between the hosts."

      - alert: WeavePacketLoss
        expr: avg_over_time(weave_path_loss_ratio{path="worst"}[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A path from {{ $labels.instance }} loses more than 5% of its heartbeats."
          remedy: "'weave top --sort loss' shows which. Check the network between the two hosts."

      - alert: WeaveAddressesUnreachable
        expr: weave_ipam_unreachable_percentage > 50
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Hosts that {{ $labels.instance }} cannot reach own most of the address range."
          remedy: "'weave status ipam' lists them. Start them, or run 'weave remove' on one host if they are gone for good."

      - alert: WeaveAddressRangeDisagreement
        expr: weave_ipam_disagreements > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} disagrees with a peer about the address range."
          remedy: "Run 'weave ipam check' there, and then 'weave ipam check --repair'."

      - alert: WeaveEngineDown
        expr: weave_engine_up == 0 unless on (instance) weave_problems{kind="engine"} == 0 # Podman's service is optional
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The daemon on {{ $labels.instance }} cannot reach {{ $labels.engine }}."
          remedy: "'weave status' there gives the reason. Start the engine or its API socket."

      - alert: WeaveRestarts
        expr: changes(process_start_time_seconds[30m]) > 2 and on (job, instance) weave_build_info unless on (job, instance) weave_ephemeral == 1
        labels: {severity: warning}
        annotations:
          summary: "The daemon on {{ $labels.instance }} keeps restarting."
          remedy: "'weave log' there says why it ended."

      - alert: WeaveForgedAddresses
        expr: increase(weave_spoofed_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A container on {{ $labels.instance }} keeps sending with addresses that are not its own."
          remedy: "Weave drops these frames. 'weave status' there names the container. If it routes or shares an address, give it the label weave.allow-addresses."

      - alert: WeaveLastingDenial
        expr: weave_problems{kind="denial"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The policy on {{ $labels.instance }} keeps denying a connection."
          remedy: "'weave status' there names the services and the rule, and 'weave trace' proposes one that allows it. Otherwise stop the client."
