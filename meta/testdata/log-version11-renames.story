init version=11
term n=1 keep=2h
protect name=releases repos=a/** tags=v* move=nobody
set_verdict_policy {policy {gates {name: "g" repositories: "b/**" tags: "prod" severity: SEVERITY_HIGH}}}
push repo=a/x id=u1 digest=@l size=100
put repo=a/x digest=@m blobs=@l tags=v1
put repo=a/x digest=@gone blobs=@l tags=prod
delete-manifest repo=a/x digest=@gone
pin repo=a/x digest=@m ttl=1h
start_rename {from: "a/x" repository: "a/y"}
continue_rename {from: "a/x" repository: "a/y" limit: 1}
cancel_rename {from: "a/x"}
continue_rename {from: "a/x" repository: "a/y" limit: 100}
start_rename {from: "a/x" repository: "b/x"}
continue_rename {from: "a/x" repository: "b/x" limit: 100}
continue_rename {from: "a/x" repository: "b/x" limit: 100}
pulls repo=a/x digest=@m n=2
put repo=b/x digest=@m blobs=@l tags=v2
remove_alias {name: "a/x"}
