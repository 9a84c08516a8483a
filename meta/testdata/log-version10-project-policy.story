init version=10
term n=1
set_verdict_policy {policy {gates {name: "g" repositories: "**" tags: "prod" severity: SEVERITY_HIGH deny_project_exemptions: true}}}
set_project_policy {project: "a" policy {signers {name: "ci" key {pem: "ci"}} requirements {name: "r" repositories: "a/**" tags: "v*" signers: "ci"}}}
put repo=b/x digest=@old
put_verdict {repository: "b/x" project: "a" digest: "\x01\xcb\xa0\x6b\x57\x36\xfa\xf6\x7e\x54\xb0\x7b\x56\x1e\xae\x94\x39\x5e\x77\x4c\x51\x7a\x7d\x91\x0a\x54\x36\x9e\x12\x63\xcc\xfb\xd4" verdict {}}
set_project_policy {project: "a" revision: 1 policy {}}
