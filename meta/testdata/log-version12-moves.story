init version=12
term n=1
create_user {subject: "user:ann" password {scheme: "s" sealed: "p"}}
create_project {project: "a"}
set_project_member {project: "a" subject: "user:ann" role: "admin"}
create_webhook as=user:ann {webhook {name: "a/w" repositories: "a/**"}}
move_users {moves {subject: "user:ann" new_subject: "user:anna" local: true password {old: "p" sealed: "q"}}}
move_users {moves {subject: "user:anna" new_subject: "user:anna" account {source: "ldap" id: "1"}}}
move_users {moves {subject: "user:anna" new_subject: "user:a@corp" account {source: "corp"}}}
note_account {subject: "user:a@corp" account {source: "corp" id: "2"}}
move_users {moves {subject: "user:ben" new_subject: "user:a@corp" merge: true in_htpasswd: true}}
