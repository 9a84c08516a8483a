init version=10
term n=1
create_project as=user:ann {project: "a" creators: "everybody"}
create_project as=user:ann {project: "b" creators: "everybody"}
set_project_robot {project: "a" robot {name: "ci"}}
issue_secret {subject: "robot:a/ci" secret {sha256: "0123456789abcdef0123456789abcdef"}}
revoke_secret {subject: "robot:a/ci"}
raise_version {version: 11}
delete_project as=user:ann {project: "a"}
create_project as=user:ann {project: "a" creators: "everybody"}
set_project_robot {project: "a" robot {name: "ci"}}
issue_secret {subject: "robot:a/ci" secret {sha256: "0123456789abcdef0123456789abcdef"}}
set_retention {policy {rules {name: "releases" repositories: "a/**" tags: "v*" keep_always: true}}}
set_retention as=user:ann {revision: 1 policy {rules {name: "both" repositories: ["a/**", "b/**"] tags: "*" keep_newest: 1}}}
remote name=far
mirror name=b/m repos=b/app remote=far
remove_mirror as=user:ann {name: "b/m"}
open_term {term: 1 settings {grace: 1 upload_lifetime: 1 forbid_public: true}}
update_project {project: "a" public: true}
