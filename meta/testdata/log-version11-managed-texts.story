init version=11
term n=1
put repo=a/app digest=@m
put repo=a/web digest=@m
change_objects {steps {claims {kind: OBJECT_KIND_DESCRIPTION name: "a/app" source: "git"} commands {set_description {repository: "a/app" description: "App"}}}}
change_objects {steps {claims {kind: OBJECT_KIND_DESCRIPTION name: "a/web" source: "git"} commands {set_description {repository: "a/web" readme: "Web"}}}}
set_description {repository: "a/app" description: ""}
change_objects {steps {claims {kind: OBJECT_KIND_DESCRIPTION name: "a/web" existed: true previous_source: "git" release: true}}}
set_project_policy {project: "a" policy {gates {name: "g" repositories: "a/**" severity: SEVERITY_HIGH deny_unscanned: true allow_pushes: true}}}
put repo=a/app digest=@m tags=v1
