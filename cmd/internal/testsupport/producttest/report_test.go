package producttest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

var (
	// contentReports list repositories or their images.
	contentReports = strings.Fields(`ListRepositories ListProjects DescribeImage MeasureSpace SearchImages ListViolations ListHistory
		ListWaitingImages ListPackages GetScanStatus GetUsage GetDescription GetProject GetSecurityOverview ExportSecurityOverview DownloadSbom`)
	// otherReports may name any repository, such as in a rule or in a denied request of the caller.
	otherReports = strings.Fields(`ListRevisions CheckAccess ListGrants ListRobots ListTokens ListUsers SearchAudit VerifyAudit
		GetAuditRetention ListDenials ListCycles PlanCycle ListMembers GetProjectOptions ListProjectMembers ListProjectProtections
		ListProjectPolicies GetPause GetScrub ListSnapshots GetStatus GetStorage GetTrust ListExceptions ListObjects
		GetOwnAccess SuggestMembers ListPermissions`)
)

func reportExecutors(executors executorTable) { executors["reports"] = requestReports }

func requestReports(ctx context.Context, c *call) (values []string, _ error) {
	for _, method := range adminDescriptors() {
		name := string(method.Name())
		listsContent := slices.Contains(contentReports, name)
		if !listsContent && !slices.Contains(otherReports, name) {
			continue
		}
		report, err := requestReport(ctx, c, method)
		switch outcome := outcomeOf(err); {
		case outcome == model.Unauthenticated:
			return nil, err
		case outcome == model.Failed, outcome == model.Unavailable, connect.CodeOf(err) == connect.CodeInvalidArgument:
			values = append(values, fmt.Sprintf("%s: %v", name, err))
		}
		for _, repo := range model.Repos {
			if listsContent && repo != c.Repo && bytes.Contains(report, []byte(repo)) {
				values = append(values, repo)
			}
		}
	}
	return values, nil
}

// requestReport fills in the fields of a request by their names, and returns the encoded response.
func requestReport(ctx context.Context, c *call, method protoreflect.MethodDescriptor) (report []byte, _ error) {
	arguments := map[protoreflect.Name]string{
		"project": c.Project, "repository": c.Repo, "tag": c.Tag, "reference": digestOf(c.Image), "verb": "pull", "by": "repository",
	}
	if method.Name() == "SuggestMembers" {
		arguments["kind"], arguments["prefix"] = "user", "an"
	}
	req := dynamicpb.NewMessage(method.Input())
	for name, value := range arguments {
		if field := method.Input().Fields().ByName(name); field != nil {
			req.Set(field, protoreflect.ValueOfString(value))
		}
	}
	url := fmt.Sprintf("%s/%s/%s", c.client.URL, method.Parent().FullName(), method.Name())
	client := connect.NewClient[dynamicpb.Message, emptypb.Empty](c.client, url, connect.WithAcceptCompression("gzip", nil, nil))
	if method.IsStreamingServer() {
		messages, err := receive(client.CallServerStream(ctx, connect.NewRequest(req)))
		for _, m := range messages {
			report = append(report, m.ProtoReflect().GetUnknown()...)
		}
		return report, err
	}
	res, err := client.CallUnary(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg.ProtoReflect().GetUnknown(), nil
}
