auditorReads:
  - {method: ListWaitingImages, request: "{}"}
deniedCalls:
  - {method: ReleaseImage, request: "{'repository':'library/base','reference':'v1'}"}
