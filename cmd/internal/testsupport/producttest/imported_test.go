package producttest

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func importedExecutors(executors executorTable) {
	executors["import-credentials"] = importCredentials
	executors["apply-bare-robot"] = func(ctx context.Context, c *call) ([]string, error) {
		robot := &adminv1.Object{Name: model.ImportedRobot, Spec: &adminv1.Object_Robot{Robot: &adminv1.RobotSpec{Role: c.Role}}}
		return c.applyObjects(ctx, &adminv1.ApplyObjectsRequest{Objects: []*adminv1.Object{robot}})
	}
	executors["list-imported"] = func(ctx context.Context, c *call) (valid []string, err error) {
		service := site.API(c.client, adminv1connect.NewCredentialServiceClient)
		res, err := service.ListImportedCredentials(ctx, &adminv1.ListImportedCredentialsRequest{})
		for _, i := range res.GetCredentials() {
			if i.GetState() == "used" || i.GetState() == "unused" {
				valid = append(valid, i.GetSubject())
			}
		}
		return valid, err
	}
}

func importCredentials(ctx context.Context, c *call) (skipped []string, err error) {
	const salt = "0123456789abcdefghijABCDEFGHIJ01"
	key, _ := pbkdf2.Key(sha256.New, c.Secret, []byte(salt), 4096, 16)
	hash := hex.EncodeToString(key)
	rows := []*adminv1.HarborCredential{{Kind: "password", Name: model.Operator, Subject: "user:" + model.Operator, Hash: hash, Salt: salt}}
	if c.Secret != "" {
		rows = append(rows, &adminv1.HarborCredential{
			Kind: "robot", Name: "team+ci", Subject: "robot:" + model.ImportedRobot, Hash: hash, Salt: salt, Disabled: c.Mode != "",
			Id: int64(c.Secret[1]), // each secret belongs to a new robot in Harbor, because a deleted robot's ID never returns
		})
	}
	service := site.API(c.site.Operator(), adminv1connect.NewCredentialServiceClient)
	res, err := service.ImportCredentials(ctx, &adminv1.ImportCredentialsRequest{Credentials: rows})
	for _, o := range res.GetOutcomes() {
		switch o.GetOutcome() {
		case "skipped":
			skipped = append(skipped, o.GetName())
		case "imported", "updated":
			_, err = c.keepSecret(ctx, &adminv1.IssuedSecret{Subject: "robot:robot$team+ci", Secret: c.Secret}, nil)
		}
	}
	return skipped, err
}
