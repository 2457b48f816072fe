// Command client connects to HOST and PORT with Go's own resolver.
package main

import (
	"log"
	"net"
	"os"
	"time"
)

func main() {
	dialer := net.Dialer{Timeout: 15 * time.Second, Resolver: &net.Resolver{PreferGo: true}}
	if _, err := dialer.Dial("tcp", net.JoinHostPort(os.Args[1], os.Args[2])); err != nil {
		log.Fatal(err)
	}
}
