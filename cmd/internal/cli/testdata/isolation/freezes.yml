# Calls for TestProjectsAreIsolated. A new feature brings its own file. The keys are the tables in isolation_table_test.go:
# auditorReads, adminReads, adminChanges, ownChanges and deniedCalls. A request is JSON with ' in place of ".
auditorReads:
  - {method: ListFreezes, request: "{}", want: till release}
