package login

import (
	"context"
	"errors"
	"fmt"
	"image/color"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/boombuler/barcode/qr"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// maxConfirmations limits the attempts at the first code. Starting again would need a new entry in the authenticator app.
const maxConfirmations = 3

// ChangeTOTP asks for a local user's credentials, and performs an action of auth.TOTPPath.
func (r Registry) ChangeTOTP(ctx context.Context, p *Prompter, user, action string) (result auth.TOTPResult, err error) {
	form := url.Values{"action": {action}}
	if err := askCredentials(p, form, user, ""); err != nil {
		return result, err
	}
	err = r.postWithCode(ctx, p, auth.TOTPPath, form, &result)
	return result, err
}

// ConfirmTOTP shows the key of an enrollment, asks for its first code, and returns the recovery codes.
func (r Registry) ConfirmTOTP(ctx context.Context, p *Prompter, out io.Writer, begun auth.TOTPResult) (result auth.TOTPResult, err error) {
	if p.terminal != nil {
		picture, err := drawQRCode(begun.URL)
		if err != nil {
			return result, err
		}
		fmt.Fprint(p.terminal, picture)
	}
	verb.Say(out, "Add this key to your authenticator app: %s", begun.Secret)
	for attempt := 1; ; attempt++ {
		code, err := p.Ask("Code of the new key")
		if err != nil {
			return result, err
		}
		form := url.Values{"action": {auth.TOTPConfirm}, "ticket": {begun.Ticket}, "code": {code}}
		err = r.callPath(ctx, http.MethodPost, auth.TOTPPath, form, nil, &result)
		rejected, ok := errors.AsType[*statusError](err)
		if !ok || rejected.status != http.StatusUnauthorized || p.terminal == nil || attempt == maxConfirmations {
			return result, err
		}
		verb.Say(out, "%v", err)
	}
}

// drawQRCode draws two rows of modules on each line, in black on white whatever the terminal's colors are.
func drawQRCode(text string) (string, error) {
	code, err := qr.Encode(text, qr.L, qr.Auto)
	if err != nil {
		return "", fmt.Errorf("draw the QR code: %w", err)
	}
	const margin = 4
	size := code.Bounds().Dx()
	dark := func(x, y int) int {
		if min(x, y) >= 0 && max(x, y) < size && color.GrayModel.Convert(code.At(x, y)) == (color.Gray{}) {
			return 1
		}
		return 0
	}
	blocks := []rune(" ▀▄█")
	var out strings.Builder
	for y := -margin; y < size+margin; y += 2 {
		out.WriteString("\x1b[30;107m")
		for x := -margin; x < size+margin; x++ {
			out.WriteRune(blocks[dark(x, y)+2*dark(x, y+1)])
		}
		out.WriteString("\x1b[0m\n")
	}
	return out.String(), nil
}
