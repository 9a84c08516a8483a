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

// pinService implements PinService.
type pinService struct{ ledger meta.Ledger }

// ListPins streams the pins in the matching repositories that the caller may list. Each page is read from its own view.
func (p pinService) ListPins(
	ctx context.Context, req *adminv1.ListPinsRequest, stream *connect.ServerStream[adminv1.ListPinsResponse],
) error {
	pattern, err := parsePattern(cmp.Or(req.GetRepositories(), policy.Everything))
	for after, more := []byte(nil), true; more && err == nil; {
		out := &adminv1.ListPinsResponse{}
		err = viewAsCaller(ctx, p.ledger, pattern.name(), func(v callerView) error {
			page, next, err := v.Pins(pattern.prefix(), after, maxPageSize)
			for _, pin := range page {
				after = pin.Key
				if pattern.covers(pin.Repository) && v.rights.Allows(policy.List, pin.Repository) {
					out.Pins = append(out.Pins, &adminv1.Pin{
						Repository: pin.Repository, Digest: pin.Digest.String(), Name: pin.Name, Set: actOf(pin.GetSet()),
						Until: timestamppb.New(time.Unix(0, v.WallTimeOf(pin.GetUntil()))),
					})
				}
			}
			more = next
			if err == nil && pattern.name() != "" {
				err = pattern.checkMatches(v.View)
			}
			return err
		})
		if err == nil && len(out.Pins) > 0 {
			err = stream.Send(out)
		}
	}
	return err
}

// SetPin pins an image for the requested TTL. If the request has no TTL, it deletes the pin.
func (p pinService) SetPin(ctx context.Context, req *adminv1.SetPinRequest) (*adminv1.SetPinResponse, error) {
	ttl := req.GetTtl().AsDuration()
	if req.GetTtl() != nil && ttl <= 0 {
		return nil, invalidField(metav1.Noun_NOUN_PIN, "pin", "expected an end in the future")
	}
	d, err := p.resolve(ctx, req.GetRepository(), req.GetReference())
	if err != nil {
		return nil, p.explainMissingPin(ctx, req, err)
	}
	set := &metav1.SetPin{
		Repository: req.GetRepository(),
		Digest:     d.Bytes(),
		Name:       cmp.Or(req.GetName(), "manual"),
		Ttl:        int64(ttl),
		EndAll:     req.GetEndAll(),
	}
	_, err = propose(ctx, p.ledger, &metav1.Command{Kind: &metav1.Command_SetPin{SetPin: set}})
	return &adminv1.SetPinResponse{Pin: &adminv1.Pin{
		Repository: req.GetRepository(), Digest: d.String(), Name: set.GetName(), Until: timestamppb.New(time.Now().Add(ttl)),
	}}, p.explainMissingPin(ctx, req, err)
}

// explainMissingPin extends the error of a deletion by tag that found no pin, if the tag has moved away from a pinned
// image. That pin is not deleted automatically, because the image may still be in use. Other errors, and nil, are returned
// unchanged.
func (p pinService) explainMissingPin(ctx context.Context, req *adminv1.SetPinRequest, rejection error) error {
	repository, tag := req.GetRepository(), req.GetReference()
	if req.GetTtl() != nil || meta.KindOf(rejection) != metav1.Kind_KIND_UNKNOWN || meta.ParseTag(tag) != nil {
		return rejection
	}
	return viewAsCaller(ctx, p.ledger, repository, func(v callerView) error {
		d, err := v.History().Pinned(repository, tag)
		if err != nil || d == "" || !v.rights.Allows(policy.List, repository) {
			return cmp.Or(err, rejection)
		}
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_PIN,
			"%v. A pin belongs to an image, and tag %s has moved away from a pinned one: run `pontoon pin delete %s@%s`",
			rejection, tag, repository, d)
	})
}

// resolve returns the digest for a reference, which is a tag or a digest.
func (p pinService) resolve(ctx context.Context, repository, reference string) (d meta.Digest, err error) {
	if err := meta.ParseRepository(repository); err != nil {
		return "", err
	}
	err = viewAsCaller(ctx, p.ledger, repository, func(v callerView) (err error) {
		if strings.Contains(reference, ":") {
			d, err = meta.ParseDigest(reference)
			return err
		}
		row, err := v.Tag(v.Access().Resolve(repository), reference)
		d = meta.Digest(row.GetDigest())
		return err
	})
	return d, err
}
