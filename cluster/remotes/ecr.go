package remotes

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs/ecr"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// setECR applies the ECR settings to row, which is a copy of current with a normalized URL. A password and an ECR login
// replace each other.
func setECR(row, current *metav1.Remote, s *adminv1.RemoteSettings) error {
	switch turnsOn := s.GetEcr() && current.GetEcr() == nil; {
	case s.GetEcr() && s.GetUser()+s.GetPassword() != "":
		return field.See(errors.New("an ECR login cannot be used with a user or password"), "ecr", "user", "password")
	case turnsOn && strings.Contains(row.GetName(), "/") && (s.Url == nil || (s.Ca == nil && row.GetCa() != "")):
		// Otherwise a project admin could redirect the remote just before it gets the nodes' credentials.
		return field.See(errors.New("the project's admins can change this remote, "+
			"so an ECR login also requires the URL and, if the remote has a CA, that CA or its removal"), "url", "ca")
	case turnsOn:
		row.Ecr, row.User, row.Sealed = &metav1.RemoteECR{}, "", nil
	case !s.GetEcr() && (s.Ecr != nil || s.Password != nil):
		row.Ecr = nil
	}
	e := row.GetEcr()
	if e == nil {
		if s.GetAwsRegion()+s.GetAwsRole()+s.GetAwsExternalId() != "" {
			return field.See(errors.New("an AWS region, role or external ID requires an ECR login"), "ecr")
		}
		return nil
	}
	if ecr.RegionOf(row.GetUrl()) != "" { // the stored region may belong to a previous URL
		e.Region = ""
	}
	if s.AwsRole != nil && s.GetAwsRole() == "" {
		e.ExternalId = ""
	}
	setIfGiven(&e.Region, s.AwsRegion)
	setIfGiven(&e.Role, s.AwsRole)
	setIfGiven(&e.ExternalId, s.AwsExternalId)
	resolved, err := ecrConfig(row).Resolve()
	e.Region = resolved.Region
	return err
}

func ecrConfig(row *metav1.Remote) ecr.Config {
	e := row.GetEcr()
	return ecr.Config{URL: row.GetUrl(), Region: e.GetRegion(), Role: e.GetRole(), ExternalID: e.GetExternalId()}
}

// tokenSource returns the source of ECR tokens that the client has, if it also suits row. c may be nil.
func (c *cachedClient) tokenSource(row *metav1.Remote) *ecr.Source {
	if c == nil || c.row.GetUrl() != row.GetUrl() || !proto.Equal(c.row.GetEcr(), row.GetEcr()) {
		return nil
	}
	return c.ecr
}

// renewalProblem describes why this node's last renewal of the remote's ECR token failed, or returns "".
func (r *Remotes) renewalProblem(row *metav1.Remote) string {
	var err error
	if c := r.cached(row.GetName()); c.tokenSource(row) != nil {
		err = c.ecr.Err()
	}
	if err == nil {
		return ""
	}
	return fmt.Sprintf("this node failed to renew the ECR token of remote %s: %v; test it with `pontoon remote check %[1]s`",
		row.GetName(), err)
}
