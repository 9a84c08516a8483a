init version=9
term n=1
put repo=a/x digest=@m tags=v1
freeze repos=a/** ttl=1h why=audit
delete_tag {repository: "a/x" tag: "v1"}
set_freeze {repositories: "a/**"}
delete_tag {repository: "a/x" tag: "v1"}
