init version=10
term n=1
set_replica {id: "0123456789abcdef0123456789abcdef"}
note_replica {id: "0123456789abcdef0123456789abcdef" unknown {key: "e/u/a" size: 3} unknown {key: "e/u/b" size: 4} compared_through: "e/u/b"}
note_replica {id: "0123456789abcdef0123456789abcdef" deleted: "e/u/a" compared: true}
approve_replica_deletions {through: 4}
set_replica {}
