init version=10
term n=1
open repo=r id=u
commit repo=r id=u digest=@x size=8 at=u/a
open repo=s id=v
commit repo=s id=v digest=@x size=8 at=v/a
raise-version to=11
open repo=s id=w
save repo=s id=w attempt=a offset=8 pieces=w/a:8 incremental
commit repo=s id=w digest=@x size=8 at=w/a
open repo=s id=x
save repo=s id=x attempt=a offset=8 key=x/a multipart=M parts=1:8 incremental
commit repo=s id=x digest=@x size=8 at=x/a completed
open repo=s id=y
save repo=s id=y attempt=a offset=9 key=y/a multipart=N parts=1:8 pieces=y/a.1:1 incremental
cancel repo=s id=y
