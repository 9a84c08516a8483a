init version=10
term n=1
put_remote {remote {name: "aws" url: "https://a.test" ecr {region: "eu-west-1" role: "r" external_id: "x"}}}
put_remote {remote {name: "a/r" url: "https://b.test" client_certificate {chain: "c" sealed_key: "old" subject: "s" not_after: 1}}}
reseal_remote {name: "a/r" revision: 4 sealed_client_key: "new"}
