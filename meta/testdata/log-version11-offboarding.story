init version=10
term n=1
create_project as=user:ann {project: "a" creators: "everybody"}
set_project_member {project: "a" subject: "user:bob" role: "admin"}
put_remote as=user:ann {remote {name: "a/r" url: "https://b.test"}}
create_mirror as=user:ann {name: "a/m" rule {repositories: "a/**" remote: "a/r" remote_repositories: "a/**" events: true}}
create_webhook as=user:ann {webhook {name: "a/w" repositories: "a/**"}}
change_objects {steps {commands {forget_account {subject: "user:ann"}}}}
raise_version {version: 11}
hand_over as=user:bob {successor: "user:eve" automations {kind: OBJECT_KIND_MIRROR name: "a/m" creator: "user:ann"}}
hand_over as=user:bob {successor: "user:bob" automations {kind: OBJECT_KIND_MIRROR name: "a/m" creator: "user:ann"}}
hand_over as=user:bob {automations {kind: OBJECT_KIND_WEBHOOK name: "a/w" creator: "user:ann"}}
remove_roles {subject: "user:ann"}
