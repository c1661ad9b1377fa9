output "role_arn" {
  description = "Role of the task, which the policy of a bucket in another account must name."
  value       = aws_iam_role.this["run"].arn
}
