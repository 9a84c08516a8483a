init version=10
term n=1
set_retention {policy {rules {name: "dev" repositories: "a/**" tags: "*" keep_always: true} rules {name: "dev" repositories: "**" tags: "v*" keep_always: true}}}
set_retention {revision: 1 project: "b" policy {schedule: "@daily" rules {name: "dev" repositories: "b/**" tags: "*" delete_after: 0}}}
set_retention {revision: 1 project: "a" policy {approve_above: 50 rules {name: "dev" repositories: "a/x" tags: "*" keep_newest: 1}}}
set_retention {revision: 1 project: "a" policy {}}
begin_run {repositories: "b/**" scheduled: true}
end_run {run: 7 waiting: "b"}
begin_run {repositories: "**"}
create_webhook {webhook {name: "a/w" repositories: "a/**"}}
advance_webhooks {steps {name: "a/w" created: 10 deliveries {id: "1.0" outcome: "no"} deliveries {id: "1.0" accepted: true}}}
