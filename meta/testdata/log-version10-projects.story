init version=10
term n=1
create_project {project: "a" description: "text" public: true}
create_personal_project {subject: "user:ann" names: ["a", "ann"]}
update_project {project: "a" public: false}
set_project_member {project: "a" subject: "group:dev" role: "admin"}
set_project_robot {project: "ann" robot {name: "ci" role: "developer"}}
issue_secret {subject: "robot:ann/ci" secret {sha256: "0123456789abcdef0123456789abcdef"}}
set_project_member {project: "a" subject: "robot:ann/ci" role: "viewer"}
set_project_protection {project: "a" protection {name: "releases" tags: "v*" move: "robot:ann/ci"}}
delete_project {project: "ann"}
