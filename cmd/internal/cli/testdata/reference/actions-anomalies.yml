anomaly.alert: An alert was raised on unusual pulls, or on a gap in the audit log.
anomaly.test: The rules for unusual pulls were tested on the audit log.
