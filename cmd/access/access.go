// Package access is the command line of who may do what: the verbs access, robot, token and user, and the YAML file of rules.
//
// It promises that a file which is refused changes nothing, that a list which is written empty is never read as "no limit",
// that what Format writes Parse reads as the same policy, and that a new secret stands alone on standard output.
//
// It judges no right and compares no policies: the node does, so that the preview is of the state that is changed.
package access

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program is what these verbs share with all others of the program. All fields are required.
type Program struct {
	verb.Frame
	// Dial finds the node.
	Dial func(context.Context) (adminv1connect.AccessServiceClient, error)
	// No ends the program with exit code 1 and no further word.
	No error
}

// Verbs builds the verbs.
func Verbs(p Program) []*cobra.Command {
	return []*cobra.Command{
		p.Group("access", "Manage access rules, roles and tag protection (RBAC)", p.newAccessApply(), p.newAccessShow(), p.newAccessHistory(), p.newAccessCheck(), p.newAccessPermissions(), p.newAccessSubjects()),
		p.Group("robot", "Manage robot accounts for CI and other automation", p.newRobotCreate(), p.newRobotRotate(), p.newRobotList(), p.newRobotRevoke(), p.newRobotDelete(),
			p.newEnableOrDisable(policy.KindRobot, "disable", "Disable a robot account without revoking its secrets"),
			p.newEnableOrDisable(policy.KindRobot, "enable", "Enable a disabled robot account")),
		p.Group("token", "Manage personal access tokens", p.newTokenCreate(), p.newTokenList(), p.newTokenRevoke()),
		p.Group("user", "List and disable users (to add a user, see `pontoon help password`)", p.newUserList(), p.newUserDelete(),
			p.newEnableOrDisable(policy.KindUser, "disable", "Disable a user and revoke the user's personal access tokens"),
			p.newEnableOrDisable(policy.KindUser, "enable", "Enable a disabled user (revoked tokens stay revoked)")),
	}
}

type service = adminv1connect.AccessServiceClient

// pageSize is what lists ask for at once.
const pageSize = 1000

// call finds the node and makes one call.
func call[Req, Res any](ctx context.Context, p Program, method func(service, context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	c, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.CallTime)
	defer cancel()
	return method(c, ctx, req)
}

// span is a flag for a length of time, which stays nil unless it is given. zero is its word for 0.
type optionalDuration struct {
	value **durationpb.Duration
	zero  string
}

func (s optionalDuration) Set(text string) error {
	d, err := config.ParseDuration(text)
	if text != s.zero && (err != nil || d < 0 || d == 0 && s.zero == never) {
		return fmt.Errorf("expected a duration such as 90d, 12h or 30m, or %s", s.zero)
	}
	*s.value = durationpb.New(d)
	return nil
}

func (optionalDuration) String() string { return "" }
func (optionalDuration) Type() string   { return "time" }

const never = "never"
