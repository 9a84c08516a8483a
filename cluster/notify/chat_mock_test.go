package notify

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/pontoon-registry/pontoon/cluster/payload"
)

// chatMock is a Slack or Teams webhook. It fails the test on a request that the documentation does not allow, that has markup,
// or that comes too early. It has not been compared with the real services.
type chatMock struct {
	t      *testing.T
	format string

	mu sync.Mutex // guards the fields below
	// respond, if set, returns the status and the Retry-After header for a message. Status 0 accepts it.
	respond func(text string) (int, string)
	// shown holds the accepted messages, and tried all messages.
	shown, tried []string
	notBefore    time.Time
}

func (m *chatMock) RoundTrip(r *http.Request) (*http.Response, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	render, status, interval := renderSlack, http.StatusOK, time.Second // https://docs.slack.dev/apis/web-api/rate-limits
	if m.format == payload.Teams {
		render, status, interval = renderTeams, http.StatusAccepted, 5*time.Minute/25
	}
	body, _ := io.ReadAll(r.Body)
	text, err := render(body)
	if err != nil || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" || time.Now().Before(m.notBefore) {
		m.t.Errorf("%s rejected a request %v before its turn: %v: %s", m.format, time.Until(m.notBefore), err, body)
	}
	res := httptest.NewRecorder()
	if m.respond != nil {
		if failure, retryAfter := m.respond(text); failure != 0 {
			seconds, _ := time.ParseDuration(retryAfter + "s")
			status, interval = failure, max(interval, seconds)
			res.Header().Set("Retry-After", retryAfter)
		}
	}
	if m.tried, m.notBefore = append(m.tried, text), time.Now().Add(interval); status/100 == 2 {
		m.shown = append(m.shown, text)
	}
	res.WriteHeader(status)
	return res.Result(), nil
}

func decodeStrictly[T any](body []byte) (value T, err error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	err = d.Decode(&value)
	return value, err
}

var slackEntity = regexp.MustCompile(`&(amp|lt|gt);`)

// renderSlack follows https://docs.slack.dev/reference/block-kit/blocks (header and section blocks, 50 blocks in a message) and
// https://docs.slack.dev/messaging/formatting-message-text (escapes, and mrkdwn in the top-level text). The limits of the
// texts are also those of HeaderBlock and SectionBlock in https://github.com/slackapi/python-slack-sdk.
func renderSlack(body []byte) (string, error) {
	m, err := decodeStrictly[struct {
		Text        string
		Mrkdwn      *bool
		UnfurlLinks bool `json:"unfurl_links"`
		UnfurlMedia bool `json:"unfurl_media"`
		Blocks      []struct {
			Type string
			Text struct {
				Type, Text string
				Emoji      bool
			}
		}
	}](body)
	if err != nil || m.Text == "" || m.Mrkdwn == nil || *m.Mrkdwn || len(m.Blocks) == 0 || len(m.Blocks) > 50 {
		return "", errors.Join(errors.New("invalid_payload"), err)
	}
	var lines []string
	for _, b := range m.Blocks {
		n := len(utf16.Encode([]rune(b.Text.Text)))
		if b.Text.Type != "plain_text" || b.Text.Emoji || n == 0 || n > map[string]int{"header": 150, "section": 3000}[b.Type] {
			return "", fmt.Errorf("invalid_blocks: %s with %d characters", b.Type, n)
		}
		lines = append(lines, b.Text.Text)
	}
	text := strings.Join(lines, "\n")
	if strings.ContainsAny(slackEntity.ReplaceAllString(m.Text+text, ""), "&<>") {
		return "", errors.New("a control character is not escaped")
	}
	return html.UnescapeString(text), nil
}

// renderTeams follows https://learn.microsoft.com/connectors/teams/#microsoft-teams---webhook (the envelope; the page
// also has the limits of 28 KB and of 25 cards in five minutes), RichTextBlock and TextRun in
// https://github.com/microsoft/AdaptiveCards/blob/main/schemas/1.2.0/adaptive-card.json and
// https://learn.microsoft.com/adaptive-cards/authoring-cards/text-features (Markdown and date functions).
func renderTeams(body []byte) (string, error) {
	m, err := decodeStrictly[struct {
		Type        string
		Attachments []struct {
			ContentType string
			ContentURL  json.RawMessage
			Content     struct {
				Schema        string `json:"$schema"`
				Type, Version string
				Body          []struct {
					Type, Spacing string
					Inlines       []struct{ Type, Text, Weight string }
				}
			}
		}
	}](body)
	if err != nil || len(body) > 28_000 || m.Type != "message" || len(m.Attachments) != 1 {
		return "", errors.Join(errors.New("expected a message of at most 28 KB with one attachment"), err)
	}
	a, lines := m.Attachments[0], []string{}
	if a.ContentType != "application/vnd.microsoft.card.adaptive" || string(a.ContentURL) != "null" || a.Content.Type != "AdaptiveCard" ||
		a.Content.Version < "1.2" || a.Content.Version > "1.5" {
		return "", errors.New("expected an Adaptive Card")
	}
	for _, b := range a.Content.Body {
		if b.Type != "RichTextBlock" || len(b.Inlines) == 0 || !strings.Contains(" default none small medium large ", " "+b.Spacing+" ") {
			return "", fmt.Errorf("invalid or Markdown element %+v", b)
		}
		for _, run := range b.Inlines {
			if run.Type != "TextRun" || run.Text == "" || strings.Contains(run.Text, "{{") || !strings.Contains(" default lighter bolder ", " "+run.Weight+" ") {
				return "", fmt.Errorf("invalid text run %+v", run)
			}
			lines = append(lines, run.Text)
		}
	}
	return strings.Join(lines, "\n"), nil
}
