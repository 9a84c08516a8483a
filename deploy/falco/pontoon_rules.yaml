# Example Falco rules for Pontoon's alerts on unusual pulls. NOT RUN: these rules have not been tested with Falco.
#
# They need Falco's collector and json plugins, and a webhook that posts anomaly.alert events to the collector in the
# CloudEvents format. See deploy/docs/admin/pull-alerts.md.

- rule: Pontoon unusual pulls
  desc: Pontoon has reported unusual pulls by a user or robot.
  source: collector
  condition: json.value[/type] = "pontoon.anomaly.alert" and json.value[/data/anomaly/rule] != "gap"
  output: >-
    Unusual pulls (registry=%json.value[/data/registry] rule=%json.value[/data/anomaly/rule]
    summary=%json.value[/data/summary] evidence=%json.value[/data/anomaly/evidence])
  priority: WARNING
  tags: [pontoon]

- rule: Pontoon audit log gap
  desc: Pontoon could not check some pulls, because audit records are lost or unreadable.
  source: collector
  condition: json.value[/type] = "pontoon.anomaly.alert" and json.value[/data/anomaly/rule] = "gap"
  output: >-
    Gap in the audit log (registry=%json.value[/data/registry] summary=%json.value[/data/summary]
    evidence=%json.value[/data/anomaly/evidence])
  priority: NOTICE
  tags: [pontoon]
