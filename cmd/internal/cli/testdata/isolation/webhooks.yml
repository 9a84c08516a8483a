adminChanges:
  - {method: UpdateWebhook, request: "{'name':'shop/hook','fields':['timeout'],'options':{'timeout':'20s'}}", want: shop/hook}
