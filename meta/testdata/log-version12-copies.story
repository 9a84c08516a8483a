init version=12
term n=1
record_copy_revocations {revocations {cluster_id: "a" wall_time: 1} revocations {cluster_id: "b" wall_time: 2}}
resume_webhooks {accepted {cluster_id: "a" wall_time: 1} accepted {cluster_id: "b" wall_time: 1}}
record_copy_revocations {revocations {cluster_id: "a" wall_time: 1}}
