init version=11
term n=1
note_account {subject: "user:ann" account {source: "ldap" id: "1"}}
create_project {project: "a"}
set_project_member {project: "a" subject: "user:ann" role: "admin"}
note_account {subject: "user:ann" account {source: "ldap" id: "2"}}
confirm_accounts {accounts {subject: "user:ann" account {source: "ldap" id: "3"}}}
raise_version {version: 12}
note_account {subject: "user:ann" account {source: "ldap" id: "3"}}
confirm_accounts {accounts {subject: "user:ann" account {source: "ldap" id: "3"}}}
rule name=r who=user:ann role=viewer repos=b/**
note_account {subject: "user:anna" account {source: "ldap" id: "3"}}
note_account {subject: "user:ann" account {source: "ldap" id: "4"}}
note_account {subject: "user:anna" account {source: "ldap" id: "3" absent: true}}
forget_account {subject: "user:anna" seen: 14}
remove_roles {subject: "user:ann"}
note_account {subject: "user:ann" account {source: "ldap" id: "4"}}
