object.handover: A replication rule, a webhook or a robot's secret was handed over to another admin.
object.stop: A replication rule or a webhook was stopped because its creator was offboarded.
