package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// credentialService implements CredentialService.
type credentialService struct{ users userService }

var credentialStates = []string{"used", "unused", "disabled", "expired", "removed", "retired"}

func (s credentialService) ListImportedCredentials(
	ctx context.Context, req *adminv1.ListImportedCredentialsRequest,
) (*adminv1.ListImportedCredentialsResponse, error) {
	size, err := pageSize(req.GetPageSize())
	if err != nil {
		return nil, err
	}
	if req.GetState() != "" && !slices.Contains(credentialStates, req.GetState()) {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "state", "got %.40q, expected one of %s",
			req.GetState(), strings.Join(credentialStates, ", "))
	}
	out := &adminv1.ListImportedCredentialsResponse{Totals: map[string]int32{}}
	err = viewAsCaller(ctx, s.users.ledger, policy.Everything, func(v callerView) error {
		return v.Access().EachCredential(func(row *metav1.Credential) {
			c := describeCredential(v.Access(), row)
			out.Totals[c.GetState()]++
			found := strings.Contains(c.GetLogin(), req.GetSearch()) || strings.Contains(c.GetSubject(), req.GetSearch())
			switch {
			case !found, c.GetSubject() <= req.GetPageToken(), c.GetState() != cmp.Or(req.GetState(), c.GetState()):
			case len(out.GetCredentials()) < size:
				out.Credentials = append(out.Credentials, c)
			default:
				out.NextPageToken = out.GetCredentials()[size-1].GetSubject()
			}
		})
	})
	return out, err
}

func describeCredential(access meta.Access, row *metav1.Credential) *adminv1.ImportedCredential {
	name, subject, secret := row.GetName(), row.GetSubject(), access.CredentialSecret(row)
	c := &adminv1.ImportedCredential{
		Source: name.GetSource(), Kind: name.GetKind(), Name: name.GetName(), Login: row.GetLogin(), Subject: subject, SecretId: secret.ID,
		Imported: timestampOf(row.GetImported().GetWallTime()),
		LastUsed: timestampOf(secret.GetLastUsed()), Expires: timestampOf(secret.GetExpires()),
	}
	retired := access.CredentialRetired(row)
	if name.GetKind() == meta.CredentialPassword {
		c.Login = strings.TrimPrefix(subject, policy.KindUser)
		if !retired {
			c.LastUsed = timestampOf(access.CredentialUser(row).GetLastUsed())
		}
	}
	switch {
	case retired:
		c.State = "retired"
	case row.GetRemoved():
		c.State = "removed"
	case secret.Ended(time.Now().UnixNano()):
		c.State = "expired"
	case access.IsDisabled(subject) || access.Rules().Robot(subject).GetRetired():
		c.State = "disabled"
	case c.GetLastUsed() != nil:
		c.State = "used"
	default:
		c.State = "unused"
	}
	return c
}
