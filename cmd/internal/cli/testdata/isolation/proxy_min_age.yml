auditorReads:
  - {method: ListWaitingImages, request: "{}"}
deniedCalls:
  - {method: ReleaseImage, request: "{'repository':'elsewhere/app','reference':'v1'}"}
