init version=12
term n=1
set_freeze fetched {repositories: "**" reason: "this cluster is read-only, because of a test" ttl: 31536000000000000}
resume_webhooks {incarnation: 2 life: "a"}
put repo=a digest=@m
raise_incarnation {incarnation: 4 node_id: "n1" life: "a.b"}
