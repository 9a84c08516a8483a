init version=11
term n=1
create_project {project: "a" without_member: true}
set_project_protection {project: "a" protection {name: "p" tags: "v*" move: "nobody"}}
apply_policy {sections: ["protect", "robots"] policy {robots {name: "ci"} protections {name: "p" repositories: "a/app" tags: "v*" move: "nobody"}}}
issue_secret {subject: "robot:ci" secret {sha256: "00000000000000000000000000000000"}}
disable_subject {subject: "robot:ci" disabled: true}
change_objects {steps {claims {kind: OBJECT_KIND_IMMUTABLE_TAGS name: "a/p" existed: true control {owner: "a/**"}}}}
change_objects {steps {claims {kind: OBJECT_KIND_TAG_PROTECTION name: "p" existed: true control {owner: "b/**"}}}}
change_objects {steps {claims {kind: OBJECT_KIND_TAG_PROTECTION name: "p" existed: true control {owner: "a/**"}}}}
change_objects {steps {claims {kind: OBJECT_KIND_ROBOT name: "ci" existed: true control {owner: "a/**" disabled_from_above: false}}}}
change_objects {steps {claims {kind: OBJECT_KIND_ROBOT name: "ci" existed: true control {secret: "3030303030303030" secret_expires: 4000000000000000000}}}}
