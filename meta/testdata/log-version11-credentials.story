init version=11
term n=1
apply_policy {sections: "robots" policy {robots {name: "ci"}}}
import_credentials {changes {credential {name {source: "h" kind: "robot" name: "ci"} subject: "robot:ci" login: "bot-ci" fingerprint: "11111111111111111111111111111111" hash {scheme: "a" sealed: "1"}}}}
import_credentials {changes {credential {name {source: "h" kind: "password" name: "mia"} subject: "user:mia" login: "mia@example.com" fingerprint: "22222222222222222222222222222222" hash {scheme: "a" sealed: "2"}}}}
import_credentials {changes {credential {name {source: "h" kind: "cli-secret" name: "oli"} subject: "user:oli@corp" login: "oli" fingerprint: "33333333333333333333333333333333" hash {scheme: "a" sealed: "3"}} account {source: "corp" id: "1"}}}
import_credentials {changes {credential {name {source: "h" kind: "robot" name: "ci"} subject: "robot:ci" login: "bot-ci" fingerprint: "44444444444444444444444444444444" hash {scheme: "a" sealed: "4"}} disabled: true}}
import_credentials {changes {credential {name {source: "h" kind: "password" name: "mia"} subject: "user:mia" login: "mia@example.com" fingerprint: "55555555555555555555555555555555" hash {scheme: "a" sealed: "5"}}}}
reseal_users {values {subject: "robot:ci" old: "4" sealed: "6"}}
note_account {subject: "user:oliver@corp" account {source: "corp" id: "1"}}
revoke_secret {subject: "robot:ci"}
import_credentials {changes {credential {name {source: "h" kind: "robot" name: "ci"} subject: "robot:ci" login: "bot-ci" fingerprint: "77777777777777777777777777777777" hash {scheme: "a" sealed: "7"}}}}
import_credentials {changes {remove: true credential {name {source: "h" kind: "password" name: "mia"}}}}
import_credentials {changes {remove: true credential {name {source: "h" kind: "cli-secret" name: "oli"}}}}
