package cli

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

var protectionService = newService(adminv1connect.NewProtectionServiceClient)

func newStorageVerify(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "verify", Short: "Test the backups and stores now, and show which losses the registry would survive",
		Long: "Run the scheduled verification now, and wait for it. The leader restores the latest backup of each location into a\n" +
			"scratch state, compares its hash, and reads a sample of the layers in each store. It starts to repair any damage.\n\n" +
			"The exit code is 1 if it found a problem, or could not check a configured location. To read every layer, use\n" +
			"`pontoon storage scrub`.",
		Example: "  pontoon storage verify", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.verifyProtection(cmd.Context()) },
	}
}

func (a *app) verifyProtection(ctx context.Context) error {
	var res *adminv1.VerifyProtectionResponse
	line := a.startProgress()
	err := stream(ctx, a, protectionService.withTimeout(noTimeout), adminv1connect.ProtectionServiceClient.VerifyProtection,
		&adminv1.VerifyProtectionRequest{}, func(m *adminv1.VerifyProtectionResponse) error {
			line.show("verifying")
			res = m
			return nil
		})
	line.end()
	if err != nil {
		return err
	}
	lines := words.Protection(res.GetProtection(), time.Now())
	for _, problem := range res.GetProblems() {
		lines = append(lines, words.Line{Name: "problem", Text: problem})
	}
	err = a.show(res, func(w io.Writer) { lines.Write(w, len("survives ")) })
	if err != nil || len(res.GetProblems()) == 0 {
		return err
	}
	return &exitError{exitFailure, errors.New("the verification found problems: `pontoon status` shows whether they have been repaired")}
}
