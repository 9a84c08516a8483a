init version=11
term n=1 keep=2h
region step=add name=eu
region step=add name=us
region step=add name=ap
region step=scan name=us
region step=scan name=ap
open repo=r id=u
commit repo=r id=u digest=@a size=5 at=u/a copies=eu
put repo=r digest=@m blobs=@a tags=v1
copy in=us digest=@a key=u/a
put repo=r digest=@m blobs=@a tags=v1
copy in=us digest=@a key=u/a damaged
put repo=r digest=@index children=@m
remote name=hub
set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}
mount repo=hub/y source=r digest=@a fetched
put repo=hub/y digest=@cached blobs=@a fetched
delete-manifest repo=r digest=@m
copy in=ap digest=@a key=u/a
open repo=r id=v
save repo=r id=v attempt=a offset=5 key=v/a multipart=first parts=1:5 reserve=9 in=us,ap
save repo=r id=v attempt=a offset=10 key=v/a multipart=first parts=2:5 reserve=9 in=eu,ap
save repo=r id=v attempt=a offset=10 key=v/a multipart=first parts=2:5 reserve=9 in=us
save repo=r id=v attempt=a offset=15 key=v/a multipart=first parts=3:5 reserve=9 in=us,ap
open repo=r id=w
save repo=r id=w attempt=a offset=5 key=w/a multipart=first parts=1:5 in=us,ap
cancel repo=r id=w
