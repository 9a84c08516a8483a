init version=11
term n=1
create_join_token {sha256: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" lifetime: 3600000000000}
create_join_token {sha256: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb" lifetime: 3600000000000}
redeem_join_token {sha256: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" claim: "cccccccccccccccccccccccccccccccc" host: "two"}
redeem_join_token {sha256: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" claim: "cccccccccccccccccccccccccccccccc" host: "two"}
redeem_join_token {sha256: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" claim: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb" host: "three"}
revoke_join_token {id: "6262626262626262"}
