init version=11
term n=1
open repo=r id=u
commit repo=r id=u digest=@a size=5 at=u/a
region step=add name=eu
region step=add name=us
region step=add name=ap
region step=scan name=us
region step=scan name=ap
copy in=us digest=@a key=u/a
copy in=ap digest=@a key=u/a
open repo=r id=v
commit repo=r id=v digest=@b size=7 at=v/a copies=us
open repo=r id=w
commit repo=r id=w digest=@b size=7 at=w/a copies=eu,ap
copy in=ap digest=@b key=w/a damaged
region step=lose name=eu
region step=scan name=eu
region step=claim name=eu store=8
region step=remove name=eu
region step=scan name=eu
open_copies {id: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" store: "main"}
commit_copies {id: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" from: "old" copies: 6}
open_copies {id: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb" store: "main"}
put_package_list {image: "\x01\x62\xc6\x6a\x7a\x5d\xd7\x0c\x31\x46\x61\x80\x63\xc3\x44\xe5\x31\xe6\xd4\xb5\x9e\x37\x98\x08\x44\x3c\xe9\x62\xb3\xab\xd6\x3c\x5a" scanner: "s" digest: "\x01\x3e\x23\xe8\x16\x00\x39\x59\x4a\x33\x89\x4f\x65\x64\xe1\xb1\x34\x8b\xbd\x7a\x00\x88\xd4\x2c\x4a\xcb\x73\xee\xae\xd5\x9c\x00\x9d" upload: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb" key: "e1/bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb/a" size: 1 copies: 6}
