init version=10
term n=1
remote name=r
mirror name=a/m repos=a/** remote=r
mirror name=a/n repos=a/** remote=r
save_mirror_upload {mirror: "a/m" id: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" sealed: "first"}
save_mirror_upload {mirror: "a/m" id: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb" sealed: "second"}
save_mirror_upload {mirror: "a/m" id: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}
save_mirror_upload {mirror: "a/n" id: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" sealed: "third"}
remove_mirror {name: "a/n"}
