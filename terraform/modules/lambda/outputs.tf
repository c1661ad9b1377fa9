output "url" {
  description = "URL of the function, for reads of up to 200 MB that bypass the load balancer."
  value       = aws_lambda_function_url.this.function_url
}
