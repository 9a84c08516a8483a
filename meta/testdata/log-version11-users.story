init version=11
term n=1
create_user {subject: "user:lea" email: "lea@example.com" link {sha256: "0123456789abcdef0123456789abcdef" expires: 9000000000000000000}}
redeem_link {subject: "user:lea" link_sha256: "0123456789abcdef0123456789abcdef" password {scheme: "a" sealed: "1"}}
redeem_link {subject: "user:lea" link_sha256: "0123456789abcdef0123456789abcdef" password {scheme: "a" sealed: "2"}}
change_credentials {subject: "user:lea" generation: 4 totp {sealed: "3" last_step: 7 recovery_sha256: "0123456789abcdef0123456789abcdef"}}
use_code {subject: "user:lea" generation: 6 step: 7}
use_code {subject: "user:lea" generation: 6 step: 8}
use_code {subject: "user:lea" generation: 6 recovery_sha256: "0123456789abcdef0123456789abcdef"}
import_users {users {subject: "user:ann" password {scheme: "b" sealed: "4"}} users {subject: "user:lea" password {scheme: "b" sealed: "5"}}}
reseal_users {values {subject: "user:ann" old: "4" sealed: "6" scheme: "a"} values {subject: "user:lea" old: "3" sealed: "7"}}
update_user {subject: "user:lea" full_name: "Lea" link {sha256: "0123456789abcdef0123456789abcdef" expires: 1}}
redeem_link {subject: "user:lea" link_sha256: "0123456789abcdef0123456789abcdef" password {scheme: "a" sealed: "8"}}
delete_user {subject: "user:ann"}
