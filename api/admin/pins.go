package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pins serves PinService.
type pins struct{ ledger meta.Ledger }

func (p pins) ListPins(ctx context.Context, req *adminv1.ListPinsRequest, to *connect.ServerStream[adminv1.ListPinsResponse]) error {
	in, err := selectionOf(cmp.Or(req.GetRepositories(), policy.Everything))
	for after, more := []byte(nil), true; more && err == nil; {
		out := &adminv1.ListPinsResponse{}
		err = look(ctx, p.ledger, in.name(), func(v sight) error {
			page, next, err := v.Pins(in.prefix(), after, pageBound)
			for _, pin := range page {
				if after = pin.Key; in.has(pin.Repository) && v.rights.Allows(policy.List, pin.Repository) {
					out.Pins = append(out.Pins, &adminv1.Pin{
						Repository: pin.Repository, Digest: pin.Digest.String(), Name: pin.Name, Set: actOf(pin.GetSet()),
						Until: timestamppb.New(time.Unix(0, v.WallTimeOf(pin.GetUntil()))),
					})
				}
			}
			if more = next; err == nil && in.name() != "" {
				err = in.found(v.View)
			}
			return err
		})
		if err == nil && len(out.Pins) > 0 {
			err = to.Send(out)
		}
	}
	return err
}

func (p pins) SetPin(ctx context.Context, req *adminv1.SetPinRequest) (*adminv1.SetPinResponse, error) {
	ttl := req.GetTtl().AsDuration()
	if req.GetTtl() != nil && ttl <= 0 {
		return nil, invalid(metav1.Noun_NOUN_PIN, "pin: expected an end in the future")
	}
	d, err := p.resolve(ctx, req.GetRepository(), req.GetReference())
	if err != nil {
		return nil, p.explain(ctx, req, err)
	}
	set := &metav1.SetPin{Repository: req.GetRepository(), Digest: d.Bytes(), Name: cmp.Or(req.GetName(), "manual"), Ttl: int64(ttl), EndAll: req.GetEndAll()}
	_, err = cause(ctx, p.ledger, &metav1.Command{Kind: &metav1.Command_SetPin{SetPin: set}})
	return &adminv1.SetPinResponse{Pin: &adminv1.Pin{
		Repository: req.GetRepository(), Digest: d.String(), Name: set.GetName(), Until: timestamppb.New(time.Now().Add(ttl)),
	}}, p.explain(ctx, req, err)
}

// explain says where a pin is that was not found by its tag. It is not ended on a guess: the former image may be what runs.
func (p pins) explain(ctx context.Context, req *adminv1.SetPinRequest, refusal error) error {
	repository, tag := req.GetRepository(), req.GetReference()
	if req.GetTtl() != nil || meta.KindOf(refusal) != metav1.Kind_KIND_UNKNOWN || meta.ParseTag(tag) != nil {
		return refusal
	}
	return look(ctx, p.ledger, repository, func(v sight) error {
		d, err := v.History().Pinned(repository, tag)
		if err != nil || d == "" || !v.rights.Allows(policy.List, repository) {
			return cmp.Or(err, refusal)
		}
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_PIN,
			"%v. A pin belongs to an image, and tag %s has moved away from a pinned one: run `pontoon pin delete %s@%s`", refusal, tag, repository, d)
	})
}

func (p pins) resolve(ctx context.Context, repository, reference string) (d meta.Digest, err error) {
	if err := meta.ParseRepository(repository); err != nil {
		return "", err
	}
	err = look(ctx, p.ledger, repository, func(v sight) (err error) {
		if strings.Contains(reference, ":") {
			d, err = meta.ParseDigest(reference)
			return err
		}
		row, err := v.Tag(repository, reference)
		d = meta.Digest(row.GetDigest())
		return err
	})
	return d, err
}
