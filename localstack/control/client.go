package control

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// Client calls the fault operations of the API. If the API refuses a request,
// the method returns an [*Error].
type Client struct {
	URL   string // such as http://127.0.0.1:8780
	Token string
}

// Brokers returns the names of the running brokers.
func (c Client) Brokers(ctx context.Context) ([]string, error) {
	var result struct{ Brokers []string }
	err := c.call(ctx, http.MethodGet, "", nil, &result)
	return result.Brokers, err
}

// AddFault injects a fault into a broker.
func (c Client) AddFault(ctx context.Context, broker string, f Fault) (ArmedFault, error) {
	var result ArmedFault
	err := c.call(ctx, http.MethodPost, faultsPath(broker), f, &result)
	return result, err
}

// Faults lists a broker's faults, including those that have reached their Times
// limit.
func (c Client) Faults(ctx context.Context, broker string) ([]ArmedFault, error) {
	var result struct{ Faults []ArmedFault }
	err := c.call(ctx, http.MethodGet, faultsPath(broker), nil, &result)
	return result.Faults, err
}

// RemoveFault removes one fault.
func (c Client) RemoveFault(ctx context.Context, broker string, id int) error {
	return c.call(ctx, http.MethodDelete, faultsPath(broker)+"/"+strconv.Itoa(id), nil, nil)
}

// ClearFaults removes all faults that the API added to a broker.
func (c Client) ClearFaults(ctx context.Context, broker string) error {
	return c.call(ctx, http.MethodDelete, faultsPath(broker), nil, nil)
}

func faultsPath(broker string) string { return "/" + url.PathEscape(broker) + "/faults" }

// directClient is an HTTP client that ignores HTTP_PROXY, because a proxy could
// not reach a broker on a CI network.
var directClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * lifecycleTimeout}

func (c Client) call(ctx context.Context, method, path string, body, result any) error {
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body) // a Fault always encodes
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.URL, "/")+"/v1/brokers"+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	if c.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.Token)
	}
	resp, err := directClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNoContent {
		return nil
	}
	refusal := &Error{Status: resp.StatusCode}
	failed := resp.StatusCode >= http.StatusMultipleChoices
	if failed {
		result = refusal
	}
	if err := json.NewDecoder(resp.Body).Decode(result); err != nil || failed && refusal.Message == "" {
		return fmt.Errorf("%s answered %s, and is not the control API of onceline up", req.URL.Host, resp.Status)
	}
	if failed {
		return refusal
	}
	return nil
}
