package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// certificateService implements CertificateService.
type certificateService struct {
	ledger meta.Ledger
	noACME bool
}

// RenewCertificate implements CertificateService.
func (c certificateService) RenewCertificate(
	ctx context.Context, _ *adminv1.RenewCertificateRequest,
) (*adminv1.RenewCertificateResponse, error) {
	if c.noACME {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CLUSTER,
			"this node does not request certificates by ACME: enable http.tls.letsencrypt, or replace the file in http.tls.certificate")
	}
	_, err := propose(ctx, c.ledger, &metav1.Command{Kind: &metav1.Command_RenewCertificate{RenewCertificate: &metav1.RenewCertificate{}}})
	return &adminv1.RenewCertificateResponse{}, err
}
