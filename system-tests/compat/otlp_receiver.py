"""Prints the client and the name of each metric that arrives by OTLP/HTTP: otlp_receiver.py HOST PORT"""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        request = ExportMetricsServiceRequest.FromString(self.rfile.read(int(self.headers["Content-Length"])))
        for metrics in request.resource_metrics:
            client = {attribute.key: attribute.value.string_value for attribute in metrics.resource.attributes}
            for scope in metrics.scope_metrics:
                for metric in scope.metrics:
                    print(client["client_software_name"], client["client_id"], metric.name)
        self.send_response(200)
        self.end_headers()


HTTPServer((sys.argv[1], int(sys.argv[2])), Receiver).serve_forever()
