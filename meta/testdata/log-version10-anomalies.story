init version=10
term n=1
record_anomalies {progress {started: 1 cursor: 2} profiles {identity: "robot:ci" last_pull: 2} profiles {identity: "user:ann" last_pull: 1}}
record_anomalies {alerts {rule: "decoy" identity: "robot:old"}}
record_anomalies {revision: 3 alerts {rule: "decoy" identity: "robot:ci" time: 3 summary: "s"} alerts {rule: "gap"} profiles {identity: "user:ann"}}
