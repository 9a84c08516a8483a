auditorReads:
  - {method: GetProjectOptions, request: "{}", want: supported}
  - {method: GetProject, request: "{'project':'shop'}", want: public}
  - {method: ListProjectMembers, request: "{'project':'shop'}", want: spanning-rule}
  - {method: ListProjectProtections, request: "{'project':'shop'}", want: spanning-protection}
  - {method: ListRobots, request: "{'project':'shop'}", want: shop-ci}
adminChanges:
  - {method: UpdateProject, request: "{'project':'shop','description':'$marker team'}", want: till team}
  - {method: SetProjectMember, request: "{'project':'shop','subject':'user:$marker-guest','role':'viewer'}", want: till-guest}
  - {method: RemoveProjectMember, request: "{'project':'shop','subject':'user:$marker-guest'}"}
  - {method: SetProjectRobot, request: "{'project':'shop','robot':{'name':'$marker-own','role':'viewer'}}"}
  - {method: SetProjectProtection, request: "{'project':'shop','protection':{'name':'own','tags':['$marker-unused'],'move':['nobody']}}"}
  - {method: RemoveProjectProtection, request: "{'project':'shop','name':'own'}"}
deniedCalls:
  - {method: CreateProject, request: "{'project':'bank'}"}
  - {method: DeleteProject, request: "{'project':'bank','dryRun':true}"}
