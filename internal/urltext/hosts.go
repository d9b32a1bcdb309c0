package urltext

import (
	"net"
	"slices"
	"strconv"
	"strings"
)

// SortedHosts returns a comma-separated list of hosts in a form that can be compared: sorted, in
// lower case, without duplicates and without the default ports. localhost becomes 127.0.0.1.
func SortedHosts(list string, defaultPorts ...int) string {
	var hosts []string
	for text := range strings.SplitSeq(strings.ToLower(list), ",") {
		name, port, err := net.SplitHostPort(text)
		if err != nil {
			name = strings.Trim(text, "[]")
		}
		if name == "localhost" {
			name = "127.0.0.1"
		}
		if number, _ := strconv.Atoi(port); slices.Contains(defaultPorts, number) {
			port = ""
		}
		hosts = append(hosts, strings.TrimSuffix(net.JoinHostPort(name, port), ":"))
	}

	slices.Sort(hosts)
	return strings.Join(slices.Compact(hosts), ",")
}
