init version=9
term n=1
webhook name=w repos=**
advance_webhooks {steps {name: "w" created: 3 set_aside {notice {id: "4.0" action: "tag.push" event {repository: "a" tag: "t"}}}}}
resend name=w
advance-webhook name=w created=3 resent=4.0
