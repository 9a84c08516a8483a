init version=9
term n=1
put repo=a/app digest=@m tags=v1
pulls repo=a/app digest=@m n=2
raise-version to=10
tidy
tidy
pulls repo=a/app digest=@m n=3
set_description {repository: "a/app" description: "text" readme: "readme"}
