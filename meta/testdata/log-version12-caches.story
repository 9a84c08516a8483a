init version=12
term n=1
remote name=hub shared
rule name=lead who=user:lead role=admin repos=a/**
set_proxy as=user:lead {proxy {repositories: "a/c/**" remote: "hub" allow: "**"}}
put fetched repo=a/c/app digest=@m
remove-proxy repos=a/c/**
set_proxy {proxy {repositories: "a/c/**" remote: "hub" allow: "**"} take_over: true}
