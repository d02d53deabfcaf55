// Verifies the chain in each JSON line with crypto/x509, as crypto/tls does.
// Prints the Go version, then one line for each chain: "ok" or the error.
// etcd 3.5 is built with the same setting for serial numbers.

//go:debug x509negativeserial=1
package main

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"time"
)

type request struct {
	Presented, Trusted [][]byte
	Host               string
	Now                int64
}

func verify(r request) error {
	options := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		CurrentTime: time.Unix(r.Now, 0), DNSName: r.Host,
	}
	if r.Host == "" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	var leaf *x509.Certificate
	for _, der := range r.Presented {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		} else if leaf == nil {
			leaf = certificate
		} else {
			options.Intermediates.AddCert(certificate)
		}
	}
	for _, der := range r.Trusted {
		if certificate, err := x509.ParseCertificate(der); err == nil {
			options.Roots.AddCert(certificate)
		}
	}
	_, err := leaf.Verify(options)
	return err
}

func main() {
	fmt.Println(runtime.Version())
	for input := json.NewDecoder(os.Stdin); ; {
		var r request
		if input.Decode(&r) != nil {
			return
		} else if err := verify(r); err != nil {
			fmt.Printf("%+q\n", err.Error())
		} else {
			fmt.Println("ok")
		}
	}
}
