auditorReads:
  - {method: GetRetention, request: "{'project':'shop'}", want: till-old}
adminReads:
  - {method: ListWebhooks, request: "{'name':'hook'}", want: shop/hook}
  - {method: ListMirrors, request: "{'name':'mirror'}", want: shop/mirror}
