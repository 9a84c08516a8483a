package admin

import (
	"cmp"
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// descriptionService implements DescriptionService.
type descriptionService struct{ ledger meta.Ledger }

func (s descriptionService) GetDescription(
	ctx context.Context, req *adminv1.GetDescriptionRequest,
) (*adminv1.GetDescriptionResponse, error) {
	name := req.GetRepository()
	if err := meta.ParseRepository(name); err != nil {
		return nil, err
	}
	out := &adminv1.GetDescriptionResponse{}
	return out, viewAsCaller(ctx, s.ledger, name, func(v callerView) error {
		v.SkipHotRows() // the row cache is reserved for pulls
		row, err := v.Repository(name)
		if err != nil {
			return err
		}
		repository := meta.RepositoryItem{Name: name, Repository: row}
		description, readErr := v.Description(repository)
		if updated := description.GetUpdated(); updated != nil {
			out.Description, out.Updated = description.GetText(), &adminv1.Act{
				Index: updated.GetIndex(),
				Time:  stampTime(updated),
				By:    updated.GetActor(),
			}
		}
		_, out.Editable = v.rights.Grant(policy.Access{Repository: name, Verb: policy.Push}, policy.AllTags)
		out.Readme, err = v.Readme(repository)
		return cmp.Or(readErr, err)
	})
}

func (s descriptionService) SetDescription(
	ctx context.Context, req *adminv1.SetDescriptionRequest,
) (*adminv1.SetDescriptionResponse, error) {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	set := &metav1.SetDescription{Repository: req.GetRepository(), Revision: req.Revision}
	if req.Description != nil {
		set.Description = new(strings.TrimSpace(normalizeText(req.GetDescription())))
	}
	if req.Readme != nil {
		set.Readme = new(normalizeText(req.GetReadme()))
	}
	command := &metav1.Command{Kind: &metav1.Command_SetDescription{SetDescription: set}}
	err := viewAsCaller(ctx, s.ledger, req.GetRepository(), func(v callerView) error {
		_, err := v.try(ctx, command) // keeps oversized texts out of the Raft log
		return err
	})
	if err != nil {
		return nil, err
	}
	result, err := propose(ctx, s.ledger, command)
	return &adminv1.SetDescriptionResponse{Changed: result.GetCount().GetRows() > 0}, err
}

// normalizeText removes a byte order mark and converts line ends to LF. A text of only white space becomes empty.
func normalizeText(text string) string {
	text = strings.TrimPrefix(text, "\uFEFF")
	if strings.TrimSpace(text) == "" {
		return ""
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
}
