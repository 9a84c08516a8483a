init version=10
term n=1
remote name=r
remote name=s
mirror name=a/m repos=a/** remote=r
put repo=a/x digest=@m tags=v1
update_mirror {name: "a/m" rule {repositories: "a/**" remote: "s" remote_repositories: "b/**" events: true deletes: true}}
update_mirror {name: "a/m" rule {repositories: "a/x" remote: "s" remote_repositories: "x"}}
update_mirror {name: "a/m" rule {repositories: "a/x" remote: "r" remote_repositories: "x" events: true}}
